import { OLDEST_SUPPORTED, VERSION_11 } from '../base/index.ts';

/**
 * Something that the last release would reject, ignore or misread. Define each one in this file, and delete it when the
 * baseline reaches its version.
 */
export interface Feature {
  /** The cluster version that added it. */
  readonly version: number;
  /** Its name in the UPGRADE_NEEDED message. */
  readonly name: string;
  /** Whether a request uses the feature, if its operation lists it in `requires`. Default: every request does. */
  readonly usedBy?: (request: never) => boolean;
}

/**
 * The version that every request for a stream, and all of a stream's background work, waits for (ADR 13). A member that
 * does not support it is refused.
 */
export const BASELINE: Feature = { version: OLDEST_SUPPORTED.clusterVersion, name: 'serving streams' };

/** A leader of 0.9.0 would let retention delete the base of an open run. */
export const RUN_BASES: Feature = { version: VERSION_11, name: 'storing large runs of tasks' };

export const STREAM_LIMITS: Feature = { version: VERSION_11, name: "reading a stream's limits as a consumer" };

/** Whether a cluster version includes a feature. UNKNOWN_VERSION includes none. */
export function versionHas(version: number, feature: Feature): boolean {
  return version >= feature.version;
}
