/** Repeats package.json, which a bundle cannot read, and whose name depends on the scope that it is published under. */
export const PACKAGE_VERSION = '0.10.0';
