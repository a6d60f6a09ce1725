import { PACKAGE_VERSION } from '../base/index.js';

/** The package version. */
export const VERSION: string = PACKAGE_VERSION;
