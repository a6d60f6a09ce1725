import type { Finding } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { STREAM_LIMITS } from '../../operations/index.ts';
import { callWithRetry, isFeatureActive } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { resumableRead } from '../connection/resumable-read.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';
import { type CatalogueCopy, readCatalogue } from '../read/catalogue-read.ts';
import { type LogOptions, type LogPart, LogRead } from '../read/log-read.ts';
import { type BackupStatus, backupStatus, type FinishedBackup, recordBackup } from './backup-status.ts';
import { type DiagnoseOptions, diagnose } from './diagnostics.ts';
import type { PageOptions } from './list-page.ts';
import {
  type BalanceOptions,
  balanceStreams,
  drainMember,
  formCluster,
  type NodeStatus,
  nodeStatusFrom,
  removeMember,
  type StreamMove,
  transferLeadership,
} from './members.ts';
import { type LogCopy, type RestoreLogOptions, restoreLog } from './restore-log.ts';
import {
  createStream,
  deleteStream,
  limitsFrom,
  listStreams,
  type NewStreamOptions,
  type RetentionPreview,
  type SetStreamOptions,
  type StreamChanges,
  type StreamInfo,
  type StreamLimits,
  type StreamSummary,
  setStream,
  streamInfoFrom,
} from './streams.ts';

const CLUSTER = proto.ClusterServiceDefinition;
const STREAM = proto.StreamServiceDefinition;

/** The methods of both clients that manage members, streams and backups. */
export abstract class Administration {
  /** @internal */
  protected abstract readonly context: ClientContext;

  /**
   * Runs the health checks of `flotilla doctor` and returns the problems, failures first. Works without a quorum.
   *
   * @example
   * for (const { severity, evidence } of await client.diagnose()) console.log(severity, evidence);
   */
  async diagnose(options: DiagnoseOptions = {}): Promise<Finding[]> {
    return await diagnose(this.context, options);
  }

  /** Returns the status of each cluster member according to the responding node. */
  async status(options: CallOptions = {}): Promise<NodeStatus[]> {
    const callOptions = { signal: signalOf(options) };
    const { nodes } = await callWithRetry(this.context, CLUSTER, 'getStatus', { localOnly: false }, callOptions);
    for (const { address } of nodes) this.context.hosts.learn(address);
    return nodes.map(nodeStatusFrom);
  }

  /**
   * Forms the cluster without the unreachable nodes at the given addresses and returns the founding members. Rejects
   * with INVALID_ARGUMENT if no node is waiting for them, and with QUORUM_AT_RISK if two clusters could form.
   */
  async formCluster(without: readonly string[], options: CallOptions = {}): Promise<number[]> {
    return await formCluster(this.context, without, options);
  }

  /**
   * Permanently removes a cluster member and returns the remaining voters. Rejects with QUORUM_AT_RISK if too few of
   * them are reachable.
   */
  async removeMember(actor: number, options: CallOptions = {}): Promise<number[]> {
    return await removeMember(this.context, actor, options);
  }

  /** Transfers leadership to `actor`, or to the best candidate. Returns the new leader, if known. */
  async transferLeadership(actor = 0, options: CallOptions = {}): Promise<number | undefined> {
    return await transferLeadership(this.context, actor, options);
  }

  /**
   * Moves leadership away from a member until {@link endDrain}, for example before maintenance. Its replicas stay.
   * Returns the streams that it still leads because no other eligible member has a replica. Rejects with QUORUM_AT_RISK
   * if no other member can lead, and with OUTCOME_UNKNOWN on timeout.
   */
  async drainMember(actor: number, options: CallOptions = {}): Promise<string[]> {
    return await drainMember(this.context, { actorId: actor, end: false }, options);
  }

  /** Lets a drained member lead its share of the streams again. */
  async endDrain(actor: number, options: CallOptions = {}): Promise<void> {
    await drainMember(this.context, { actorId: actor, end: true }, options);
  }

  /** Starts spreading replicas and leaders evenly and returns the moves. With `dryRun`, nothing moves. */
  async balanceStreams(options: BalanceOptions & CallOptions = {}): Promise<StreamMove[]> {
    return await balanceStreams(this.context, options);
  }

  /**
   * Creates a stream and resolves once it accepts events. Use it with `client.forStream(name)`. Rejects
   * with ALREADY_EXISTS if the name is taken, and with OUTCOME_UNKNOWN if it may exist or is not ready yet.
   * @example
   * await client.createStream('orders', { replicas: 3 });
   */
  createStream(name: string, options: NewStreamOptions & CallOptions = {}): Promise<StreamSummary> {
    return createStream(this.context, name, options);
  }

  /** Lists the cluster's streams in creation order, or a page of them by name. */
  async streams(options: PageOptions = {}): Promise<StreamSummary[]> {
    return await listStreams(this.context, options);
  }

  /** Permanently deletes a stream and its data, freeing its name. Rejects with NOT_FOUND for an unknown stream. */
  async deleteStream(name: string, options: CallOptions = {}): Promise<void> {
    await deleteStream(this.context, name, options);
    if (name === this.context.stream) this.context.incarnation.forget();
  }

  /** Returns the stream's state and settings according to the responding node. */
  async stream(options: CallOptions = {}): Promise<StreamInfo> {
    return await this.streamNamed(this.context.stream, options);
  }

  /**
   * @internal For a key that may consume, but cannot read the whole stream. Undefined until the cluster supports it.
   */
  async streamLimits(options: CallOptions = {}): Promise<StreamLimits | undefined> {
    const { context } = this;
    if (!(await isFeatureActive(context, STREAM_LIMITS))) return undefined;
    const request = { stream: context.stream };
    return limitsFrom(
      (await callWithRetry(context, STREAM, 'getStreamLimits', request, { signal: signalOf(options) })).limits,
    );
  }

  /** @internal */
  async streamNamed(stream: string, options: CallOptions = {}): Promise<StreamInfo> {
    return streamInfoFrom(
      await callWithRetry(this.context, STREAM, 'getStream', { stream }, { signal: signalOf(options) }),
    );
  }

  /**
   * Returns the events that a change of retention limits would delete, and changes nothing.
   * @example
   * const { deletedEvents } = await client.setStream({ maxEvents: 1000 }, { dryRun: true });
   */
  setStream(changes: StreamChanges, options: SetStreamOptions & { readonly dryRun: true }): Promise<RetentionPreview>;
  /**
   * Changes the stream's settings and returns its state once a majority has the change. Omitted settings are unchanged,
   * and `null` removes a limit. Rejects with OUTCOME_UNKNOWN if the change cannot be confirmed.
   * @example
   * await client.setStream({ maxEvents: 1_000_000, maxBytes: null });
   */
  setStream(
    changes: StreamChanges,
    options?: CallOptions & { readonly dryRun?: false | undefined },
  ): Promise<StreamInfo>;
  /** Changes the stream's settings, or only previews the change if `dryRun` is true. */
  setStream(changes: StreamChanges, options: SetStreamOptions): Promise<StreamInfo | RetentionPreview>;
  /** Changes the stream's settings. `ReturnType` and `Parameters` use this last signature. */
  setStream(changes: StreamChanges, options?: CallOptions): Promise<StreamInfo>;
  setStream(changes: StreamChanges, options: SetStreamOptions = {}): Promise<StreamInfo | RetentionPreview> {
    return setStream(this.context, changes, options, (pattern) => this.schemaGlobOf(pattern));
  }

  /** @internal A typed client converts templates. */
  protected schemaGlobOf(pattern: string): string {
    return pattern;
  }

  /**
   * Returns how far the streams are backed up. Requires `monitor`, and works without a quorum.
   *
   * @example
   * const { lagMs, problems } = await client.backupStatus();
   */
  backupStatus(options: CallOptions = {}): Promise<BackupStatus> {
    return backupStatus(this.context, options);
  }

  /** @internal Tells the cluster how far a backup of this stream reaches. */
  recordBackup(backup: FinishedBackup): Promise<void> {
    return recordBackup(this.context, backup);
  }

  /** @internal Reads the raw committed log, for a backup. Fails like `read`. */
  readLog(options: LogOptions = {}): AsyncGenerator<LogPart, void, undefined> {
    return resumableRead(this.context, () => new LogRead(this.context.stream, options));
  }

  /** @internal Reads the list of streams and the accounts, for a backup. Requires `admin` for the whole cluster. */
  readCatalogue(options: CallOptions = {}): Promise<CatalogueCopy> {
    return readCatalogue(this.context, options);
  }

  /**
   * Creates a stream from a log copy, preserving ids, timestamps and consumer groups. The stream becomes readable, and
   * the call resolves, once a majority of replicas has all of it. Can reject with ALREADY_EXISTS or OUTCOME_UNKNOWN.
   *
   * @internal
   */
  restoreLog(name: string, copy: LogCopy, options: RestoreLogOptions = {}): Promise<{ readonly incarnation: string }> {
    return restoreLog(this.context, name, copy, options);
  }
}
