import type { Member } from '../base/index.js';
import { FEATURES, versionHas } from '../operations/index.js';
import { copyError, MigratedKeys, probe } from '../peer/index.js';
import { NodeKey, SUPPORTED_VERSIONS } from '../wire/index.js';
import type { NodeParts } from './node-parts.js';

/**
 * Rejects if the member that last ran on this directory still answers at its address, which makes the directory a copy.
 * Must run before this node serves its peers, or it could answer its own probe, and before it records its address.
 */
export async function requireNoRunningOriginal(
  { directory, channel }: NodeParts,
  self: Member,
  signal: AbortSignal,
): Promise<void> {
  const { cluster } = directory.known;
  const { predecessor, clusterId = predecessor?.clusterId, bootCounter, boots } = directory.identity;
  // A copy of a single node contacts nobody, so it may run.
  if (cluster === undefined || cluster.clusterId !== clusterId || directory.isAlone) return;
  const { secret, ...original } = cluster.self;
  // A node may be unable to reach its own address, and would wait at every start. Peers with version 6 check for it.
  if (original.address === self.address && versionHas(directory.requiredVersion, FEATURES.copyDetection)) return;
  const key = NodeKey.fromSecret(secret);
  const answer = await probe(
    original.address,
    { ...self, clusterId, bootCounter, boots, versions: SUPPORTED_VERSIONS, link: 'control', wanted: original },
    { key, migratedKeys: new MigratedKeys({ pins: { [original.instance]: key.instance } }), security: channel, signal },
  );
  if (answer !== undefined) throw copyError(original);
}
