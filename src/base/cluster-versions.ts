/** The initial active version of every cluster. */
export const FIRST_VERSION = 1;

/** The cluster version of release 0.2.0. Versions 2 and 3 belong to release 0.1.0a and never become active. */
export const VERSION_4 = 4;

/** The cluster version of release 0.3.0. */
export const VERSION_5 = 5;

/** The cluster version of release 0.4.0. */
export const VERSION_6 = 6;

/** The cluster version of release 0.5.0. */
export const VERSION_7 = 7;

/** The cluster version of release 0.7.0. */
export const VERSION_8 = 8;

/** The cluster version of release 0.8.0. */
export const VERSION_9 = 9;

/** The cluster version of release 0.9.0. */
export const VERSION_10 = 10;

/** The cluster version of release 0.10.0. */
export const VERSION_11 = 11;

/**
 * The oldest release whose nodes and clients this one works with, and its cluster version. Older ones get
 * UPGRADE_NEEDED. Their stored data still opens.
 */
export const OLDEST_SUPPORTED = { release: '0.9.0', clusterVersion: VERSION_10 } as const;
