import { FlotillaError, LIMITS } from '../../base/index.ts';
import { type LogRecord, proto } from '../../codecs/index.ts';
import { checkStreamName } from '../../event/index.ts';
import { type ClientDuplex, RpcClient } from '../../grpc-transport/index.ts';
import { BASELINE } from '../../operations/index.ts';
import { requireFeature, withRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { connected } from '../connection/connected.ts';
import { refreshMembersDuring } from '../connection/member-discovery.ts';
import { KEEPALIVE } from '../connection/plain-calls.ts';
import { type CallOptions, linkSignals } from '../connection/signals.ts';
import { checkOptions, checkText } from '../options/arguments.ts';
import { optionsCheck } from '../options/option-check.ts';
import { replicasOf } from './streams.ts';

/** A stream's log, as returned by `readLog`. */
export interface LogCopy {
  readonly checkpoint: Uint8Array;
  /** The cluster version that the records may need. */
  readonly version?: number | undefined;
  /** Must restart at the first record on every call, because the restore may be retried on another node. */
  readonly records: () => AsyncIterable<readonly Pick<LogRecord, 'bytes'>[]>;
}

export interface RestoreLogOptions extends CallOptions {
  /** The number of replicas, up to 7. Default: 3, or the cluster size if smaller. */
  readonly replicas?: number | undefined;
}

const checkRestore = optionsCheck<RestoreLogOptions>({ replicas: 'any', signal: 'signal' });

type Call = ClientDuplex<proto.RestoreLogRequest, proto.RestoreLogResponse>;

/** See `FlotillaClient.restoreLog`. */
export async function restoreLog(
  context: ClientContext,
  name: string,
  copy: LogCopy,
  options: RestoreLogOptions,
): Promise<{ readonly incarnation: string }> {
  checkText(name, 'name');
  checkStreamName(name, 'name');
  checkOptions(copy, { checkpoint: 'object', records: 'function' }, 'copy');
  checkRestore(options, 'options', name);
  const replicas = replicasOf(options.replicas);
  if (copy.version !== undefined && copy.version > BASELINE.version)
    await requireFeature(context, { version: copy.version, name: 'restoring this backup' }, options);
  const { signal, release } = linkSignals([context.closing, options.signal]);
  try {
    return await withRetry(context, { signal }, async (retry) => {
      const client = new RpcClient(proto.BackupServiceDefinition, retry.address, {
        ...KEEPALIVE,
        cluster: context.cluster,
      });
      let call: Call | undefined;
      try {
        const { versionCheck } = context.pool;
        if (versionCheck.isNeeded) await versionCheck.probe(client, { timeoutMs: retry.attemptTimeoutMs(), signal });
        call = client.duplex('restoreLog', { signal });
        await connected(client, call, retry.attemptTimeoutMs());
        retry.recordResponse();
        const start = { stream: name, replicas, checkpointBytes: copy.checkpoint.byteLength };
        const progress = refreshMembersDuring(context, client, call, (failure) => call?.cancel(failure));
        return await awaitResponse(call, send(call, start, copy, progress));
      } finally {
        call?.cancel();
        client.close();
      }
    });
  } finally {
    release();
  }
}

async function send(
  call: Call,
  start: proto.RestoreStart,
  { checkpoint, records }: LogCopy,
  written: () => void,
): Promise<void> {
  await call.send({ content: { $case: 'start', value: start } });
  for (let offset = 0; offset < checkpoint.byteLength; offset += LIMITS.snapshotChunkBytes) {
    const value = checkpoint.subarray(offset, offset + LIMITS.snapshotChunkBytes);
    await call.send({ content: { $case: 'checkpoint', value } }, written);
  }
  for await (const some of records())
    for (const part of messagesOf(some))
      await call.send({ content: { $case: 'records', value: { records: part } } }, written);
  await call.send({ content: { $case: 'end', value: {} } });
  call.end();
}

/** Groups records into messages up to the size limit, with at least one record per message. */
function* messagesOf(records: readonly Pick<LogRecord, 'bytes'>[]): Generator<Uint8Array[], void, undefined> {
  let message: Uint8Array[] = [];
  let size = 0;
  for (const { bytes } of records) {
    if (message.length > 0 && size + bytes.byteLength > LIMITS.readChunkBytes) {
      yield message;
      [message, size] = [[], 0];
    }
    message.push(bytes);
    size += bytes.byteLength;
  }
  if (message.length > 0) yield message;
}

/** Waits for both directions of the call and returns the response. If the call fails, both report the same error. */
async function awaitResponse(call: Call, sending: Promise<void>): Promise<proto.RestoreLogResponse> {
  let answer: proto.RestoreLogResponse | undefined;
  const receiving = call.receive((response) => {
    answer = response;
    return undefined;
  });
  await Promise.all([sending, receiving]);
  if (answer === undefined) throw new FlotillaError('OUTCOME_UNKNOWN', 'the node ended the call without a response');
  return answer;
}
