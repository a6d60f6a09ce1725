import { FIRST_VERSION, FlotillaError } from '../base/index.ts';
import type { VersionRange } from '../codecs/index.ts';
import { ActiveVersion } from '../operations/index.ts';
import type { Logger } from '../raft-group/index.ts';

/** The protocol versions that a node offers: those that this build supports, from the cluster's active version up. */
export class SupportedVersions extends ActiveVersion {
  private readonly known: VersionRange;
  private readonly logger: Logger;

  constructor(known: VersionRange, logger: Logger) {
    super(FIRST_VERSION);
    this.known = known;
    this.logger = logger;
  }

  get range(): VersionRange {
    return { lowest: Math.max(this.known.lowest, this.current), highest: this.known.highest };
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
    if (active > this.current)
      this.logger.info({ version: active }, 'activated a cluster version that all members support');
    this.raiseTo(active);
  }
}
