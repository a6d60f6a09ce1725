import { type ActorId, type Caller, logIndex } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { Stream } from '../../stream/index.ts';
import type { ClusterView } from '../cluster/cluster.ts';
import { authorizeCall } from '../context/authorize.ts';
import { pulled, type Sink } from '../context/sink.ts';
import { type CommittedEnd, committedEnd } from '../read/read-position.ts';
import { Reader } from '../read/read-resources.ts';
import { type BackupSource, type LogPart, sendLog } from './backup.ts';
import { requireAgent } from './backup-progress.ts';

export interface ReplicaLogRequest {
  readonly actor: ActorId;
  readonly stream: string;
  readonly incarnation: string;
  readonly after: proto.LogPosition | undefined;
  /** Whether the transfer is long enough to need a dedicated connection. */
  readonly isLong: boolean;
}

/** Reads the committed records of one member's replica for the uploader. Unlike `readLog`, it needs no majority. */
export class ReplicaLogs {
  private readonly source: BackupSource;
  private readonly view: () => ClusterView;

  constructor(source: BackupSource, view: () => ClusterView) {
    this.source = source;
    this.view = view;
    source.dispatcher.relayed.register(OPERATIONS.readReplicaLog.relayName, (caller, relay) =>
      this.send(caller, relay.call.request as ReplicaLogRequest, relay, relay.signal),
    );
  }

  read(caller: Caller, request: ReplicaLogRequest): AsyncGenerator<LogPart, void, void> {
    return pulled(async (sink, signal) => {
      authorizeCall(caller, OPERATIONS.readReplicaLog, request);
      if (request.actor === this.view().self.actor) return await this.send(caller, request, sink, signal);
      const call = { name: OPERATIONS.readReplicaLog.relayName, request };
      const options = { isLasting: request.isLong, probesOften: true, signal };
      const relay = this.source.dispatcher.relayed.open(request.actor, caller, call, options);
      await relay.receive((part) => sink.send(part as LogPart));
    });
  }

  private async send(
    caller: Caller,
    request: ReplicaLogRequest,
    sink: Sink<LogPart>,
    signal: AbortSignal,
  ): Promise<void> {
    authorizeCall(caller, OPERATIONS.readReplicaLog, request);
    const { source } = this;
    const { after } = request;
    const stream = requireAgent(this.view()).replica(request.stream, request.incarnation);
    const end = await endOf(stream, after?.index ?? 0);
    await sendLog(source, { stream, after, end }, sink, new Reader(source.readResources, signal));
  }
}

/** If the backup is ahead of the replica, only a majority can tell whether the replica lags or has diverged. */
async function endOf(stream: Stream, afterIndex: number): Promise<CommittedEnd> {
  const index = logIndex(stream.group.commitIndex);
  return afterIndex > index ? await committedEnd(stream) : { index, confirmed: false };
}
