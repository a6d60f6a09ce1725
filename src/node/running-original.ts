import { connect } from 'node:net';
import { LIMITS, type Member } from '../base/index.ts';
import { nameLookups } from '../blocking-io/index.ts';
import { NodeKey, SUPPORTED_VERSIONS } from '../codecs/index.ts';
import { copyError, MigratedKeys, probe } from '../peer/index.ts';
import { parseAddress } from './config/index.ts';
import type { NodeParts } from './node-parts.ts';

/**
 * Rejects if the member that last ran on this directory still answers at its address, which makes the directory a copy.
 * Must run before this node serves its peers, or it could answer its own probe, and before it records its address.
 * Calls `onWait` with the reason if it has to wait for that member.
 */
export async function requireNoRunningOriginal(
  { directory, channel, environment, logging }: NodeParts,
  self: Member,
  signal: AbortSignal,
  onWait: (reason: string) => void,
): Promise<void> {
  const { cluster } = directory.known;
  const { predecessor, clusterId = predecessor?.clusterId, bootCounter, boots } = directory.identity;
  // A copy of a single node contacts nobody, so it may run.
  if (cluster === undefined || cluster.clusterId !== clusterId || directory.isAlone) return;
  const { secret, ...original } = cluster.self;
  // A migration from release 0.1.0a may find no address, and a resync that it began has recorded no key.
  if (original.address === '' || secret === undefined) return;
  // A node may be unable to reach its own address, and would wait at every start. Its peers check for it.
  if (original.address === self.address) return;
  if (environment.bindsPort)
    await waitWhilePaused(original.address, signal, () => {
      const reason =
        `waiting for the process at this node's previous address ${original.address}, which accepts connections but ` +
        'does not answer. This directory may be a copy, and its original may be paused: resume or stop that process';
      logging.logger('node').warn({}, reason);
      onWait(reason);
    });
  const key = NodeKey.fromSecret(secret);
  const answer = await probe(
    original.address,
    { ...self, clusterId, bootCounter, boots, versions: SUPPORTED_VERSIONS, link: 'control', wanted: original },
    { key, migratedKeys: new MigratedKeys({ pins: { [original.instance]: key.instance } }), security: channel, signal },
  );
  if (answer !== undefined) throw copyError(original);
}

/**
 * A probe cannot tell a paused process from an absent one, but the kernel still accepts connections for the former.
 * This opens one and closes its sending side. A running server, or a proxy without a backend, then closes the other
 * side, and the keepalive ends the wait if the host disappears.
 */
function waitWhilePaused(address: string, signal: AbortSignal, onPaused: () => void): Promise<void> {
  return new Promise((resolve) => {
    const { host, port } = parseAddress(address);
    const keepAlive = { keepAlive: true, keepAliveInitialDelay: LIMITS.peerKeepaliveMs };
    const socket = connect({ host, port, signal, lookup: nameLookups.forSocket(signal), ...keepAlive });
    const finish = (): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve();
    };
    const timer = setTimeout(() => (socket.connecting ? finish() : onPaused()), LIMITS.peerDialTimeoutMs);
    for (const event of ['data', 'error', 'close']) socket.on(event, finish);
    socket.end();
  });
}
