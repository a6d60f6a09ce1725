import { FIRST_VERSION, FlotillaError } from '../base/index.js';
import type { ActiveVersion, Logger } from '../raft-group/index.js';
import type { VersionRange } from '../wire/index.js';

/** The protocol versions that a node offers: those that this build supports, from the cluster's active version up. */
export class SupportedVersions implements ActiveVersion {
  private readonly known: VersionRange;
  private readonly logger: Logger;
  private active = FIRST_VERSION;

  constructor(known: VersionRange, logger: Logger) {
    this.known = known;
    this.logger = logger;
  }

  get current(): number {
    return this.active;
  }

  get range(): VersionRange {
    return { lowest: Math.max(this.known.lowest, this.active), highest: this.known.highest };
  }

  /**
   * Adopts the cluster's active version. Throws UPGRADE_NEEDED if this build does not support it, because the logs may
   * contain records that it cannot read.
   */
  follow(active: number): void {
    if (active > this.known.highest) {
      throw new FlotillaError(
        'UPGRADE_NEEDED',
        `version ${active} is active in this cluster, but this node supports only up to ${this.known.highest}: ` +
          'start this node with a newer version of Flotilla',
      );
    }
    if (active > this.active)
      this.logger.info({ version: active }, 'activated a cluster version that all members support');
    this.active = Math.max(this.active, active);
  }
}
