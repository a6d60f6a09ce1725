import { PACKAGE_VERSION } from '../base/index.ts';

/** The package version. */
export const VERSION: string = PACKAGE_VERSION;
