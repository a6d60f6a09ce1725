import { VERSION_8 } from '../base/index.js';

/** Something that older nodes lack, or would silently ignore. */
export interface Feature {
  /** The cluster version that added it. */
  readonly version: number;
  /** Its name in the UPGRADE_NEEDED message. */
  readonly name: string;
}

/**
 * The version that every request for a stream, and all of a stream's background work, waits for (ADR 13). A member that
 * does not support it is refused.
 */
export const BASELINE: Feature = { version: VERSION_8, name: 'serving streams' };

/** Whether a cluster version includes a feature. UNKNOWN_VERSION includes none. */
export function versionHas(version: number, feature: Feature): boolean {
  return version >= feature.version;
}
