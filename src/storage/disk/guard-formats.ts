import {
  FIRST_VERSION,
  VERSION_4,
  VERSION_5,
  VERSION_6,
  VERSION_7,
  VERSION_8,
  VERSION_9,
  VERSION_10,
  VERSION_11,
} from '../../base/index.ts';

/*
 * Every release reads a directory's identity, or a backup's manifest, before anything else, and stops if it does not
 * know the file's format. That format number therefore encodes the cluster version that the other files may require.
 */

/** The cluster version that each format number stands for, starting with format 1. */
const GUARDED_VERSIONS = [
  FIRST_VERSION,
  VERSION_4,
  VERSION_5,
  VERSION_6,
  VERSION_7,
  VERSION_8,
  VERSION_9,
  VERSION_10,
  VERSION_11,
];

export const NEWEST_GUARD_FORMAT = GUARDED_VERSIONS.length;

/** Returns the format number that releases without support for this cluster version refuse to open. */
export function guardFormatOf(version: number): number {
  return GUARDED_VERSIONS.findLastIndex((each) => each <= version) + 1;
}

/** Returns the cluster version that the data of a directory or backup may require, given its identity or manifest. */
export function guardedVersionOf({ format = 1 }: { readonly format?: number }): number {
  return GUARDED_VERSIONS[format - 1] ?? FIRST_VERSION;
}

/**
 * Raises the format of an identity or a manifest for a cluster version. Returns the same object if the format is
 * already high enough.
 */
export function guardedFor<File extends { readonly format?: number }>(file: File, version: number): File {
  const format = guardFormatOf(version);
  return format > (file.format ?? 1) ? { ...file, format } : file;
}
