import {
  FlotillaError,
  UNKNOWN_VERSION,
  VERSION_4,
  VERSION_5,
  VERSION_6,
  VERSION_7,
  VERSION_8,
} from '../../base/index.js';
import { ActiveVersion, FEATURES, type Feature, versionHas } from '../../operations/index.js';
import type { proto } from '../../wire/index.js';

/** The first release that supports each cluster version. Earlier releases do not report a version. */
const RELEASES: Readonly<Record<number, string>> = {
  [VERSION_4]: '0.2.0',
  [VERSION_5]: '0.3.0',
  [VERSION_6]: '0.4.0',
  [VERSION_7]: '0.5.0',
  [VERSION_8]: '0.7.0',
};

export type VersionReport = Pick<proto.ListMembersResponse, 'activeVersion' | 'highestVersion'>;

/** The cluster's active version, as the clients of one connection pool have learned it from responses. */
export class LearnedVersion extends ActiveVersion {
  /** Whether `askOnce` has had an answer, which may have been a refusal. */
  wasRequested = false;

  constructor() {
    super(UNKNOWN_VERSION);
  }

  learn({ activeVersion }: VersionReport): void {
    this.raiseTo(activeVersion);
  }

  /** Nodes report an erasure generation only once erasure is active. This is how a load notices a later upgrade. */
  learnFromRead(erasureGeneration: number | undefined): void {
    if (erasureGeneration !== undefined) this.raiseTo(FEATURES.erasure.version);
  }
}

/** Throws UPGRADE_NEEDED if a node is too old for a feature. A newer node checks the cluster's version itself. */
export function requireNodeSupport(address: string, { highestVersion }: VersionReport, feature: Feature): void {
  if (!versionHas(highestVersion, feature))
    throw new FlotillaError('UPGRADE_NEEDED', `${address} ${unsupported(feature)}`);
}

export function unsupported({ name, version }: Feature): string {
  return `does not support ${name}; upgrade to ${RELEASES[version]} or later`;
}
