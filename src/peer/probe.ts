import { FlotillaError, LIMITS } from '../base/index.ts';
import { type NodeKey, proto } from '../codecs/index.ts';
import { type ChannelSecurity, RpcClient } from '../grpc-transport/index.ts';
import { CallerHandshake } from './handshake.ts';
import { type BootHistory, type Hello, readBootHistory } from './hello.ts';
import type { MigratedKeys } from './migrated-keys.ts';

/** Evidence that a process with the wanted member's key is running. */
export interface ProbeAnswer {
  readonly history: BootHistory;
}

export interface ProbeOptions {
  /** Aborted when the node stops. The probe then rejects with SHUTTING_DOWN. */
  readonly signal: AbortSignal;
  readonly key: NodeKey;
  readonly migratedKeys?: MigratedKeys | undefined;
  readonly security?: ChannelSecurity | undefined;
}

/**
 * Checks whether `hello.wanted` runs at `address` right now, and resolves with undefined if it does not prove that in
 * time. A probe is the first half of a handshake. The callee records nothing about the caller.
 */
export async function probe(
  address: string,
  hello: Hello,
  { key, migratedKeys, security, signal }: ProbeOptions,
): Promise<ProbeAnswer | undefined> {
  requireRunning(signal);
  using client = new RpcClient(proto.PeerServiceDefinition, address, { security });
  const handshake = new CallerHandshake(hello, key, 'Deliver', migratedKeys);
  const call = client.duplex('deliver', handshake);
  let timer: NodeJS.Timeout | undefined;
  const cancel = (): void => call.cancel();
  signal.addEventListener('abort', cancel);
  try {
    const answer = await new Promise<ProbeAnswer | undefined>((resolve, reject) => {
      const giveUp = (): void => resolve(undefined);
      // An established connection shows that a process is running there, so it is only busy.
      timer = setTimeout(() => {
        if (client.isReady) timer = setTimeout(giveUp, LIMITS.peerHandshakeGraceMs).unref();
        else giveUp();
      }, LIMITS.peerRedialTimeoutMs).unref();
      call.onHeaders((header) => {
        try {
          handshake.verifyHeaders(header);
          resolve({
            history: readBootHistory({ metadata: header }),
          });
        } catch (error) {
          if (error instanceof FlotillaError) giveUp();
          else reject(error);
        }
      });
      call.receive(() => undefined).then(giveUp, giveUp);
    });
    requireRunning(signal);
    return answer;
  } finally {
    signal.removeEventListener('abort', cancel);
    clearTimeout(timer);
    call.cancel();
  }
}

function requireRunning(signal: AbortSignal): void {
  if (signal.aborted) throw new FlotillaError('SHUTTING_DOWN', 'the node is stopping');
}
