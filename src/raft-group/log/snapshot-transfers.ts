import { type ActorId, FlotillaError, LIMITS, type LogIndex } from '../../base/index.ts';
import { type Checkpoint, decodeCheckpoint, encodeCheckpoint, sha256Hex } from '../../codecs/index.ts';
import type { RaftOutput, SnapshotChunk, SnapshotPlan } from '../../raft/index.ts';
import type { GroupParts } from '../group-parts.ts';

/** Sends snapshots to followers that need compacted records, and installs the snapshots that a leader sends. */
export class SnapshotTransfers {
  /** The most recently installed snapshot. */
  installed: Checkpoint | undefined;
  private readonly parts: Pick<GroupParts, 'group' | 'core' | 'log' | 'stored' | 'transport' | 'inbox' | 'state'>;
  private readonly sender: SnapshotSender;
  private readonly receiver = new SnapshotReceiver();

  constructor(parts: SnapshotTransfers['parts']) {
    this.parts = parts;
    this.sender = new SnapshotSender(parts);
  }

  /** Starts sending a snapshot to a follower. Never rejects: a failure to load it is fatal for this replica. */
  async begin(plan: SnapshotPlan): Promise<void> {
    const { core, stored, inbox } = this.parts;
    const { to, index, term } = plan;
    const isWanted = (): boolean => core.term === term && core.isReceivingSnapshot(to, index);
    try {
      const whole = encodeCheckpoint(await stored.checkpointAt(index));
      if (isWanted()) this.sender.begin(plan, whole);
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code !== 'POSITION_REMOVED') inbox.fail(error);
      // The log has been compacted further, so the follower needs the newer snapshot.
      else if (isWanted()) core.appendDropped(to);
    }
  }

  processOutput({ snapshotChunk, snapshotResults }: RaftOutput): void {
    if (snapshotChunk !== undefined) this.take(snapshotChunk.from, snapshotChunk.message);
    for (const result of snapshotResults) this.sender.acknowledged(result);
  }

  private take(from: ActorId, chunk: SnapshotChunk): void {
    const { core } = this.parts;
    const { receivedBytes, whole } = this.receiver.take(chunk);
    core.snapshotReceived(from, chunk.index, receivedBytes);
    if (whole === undefined) return;
    const checkpoint = decodeCheckpoint(whole);
    const { before } = checkpoint;
    if (before.index !== chunk.index || before.term !== chunk.indexTerm) {
      throw new FlotillaError(
        'DATA_LOSS',
        `actor ${from} sent a snapshot of ${before.index} as one of ${chunk.index}: its log is corrupt`,
      );
    }
    this.install(checkpoint);
  }

  /** See `Group.seed`. */
  seed(checkpoint: Checkpoint): void {
    if (this.parts.core.lastIndex === 0) this.install(checkpoint);
  }

  private install(checkpoint: Checkpoint): void {
    const { core, log, state } = this.parts;
    const { before, membership, membershipIndex } = checkpoint;
    const machine = state.decode(checkpoint);
    core.installSnapshot(before, { index: membershipIndex, configuration: membership });
    log.replaceWith(before);
    state.replaceWith(machine);
    this.installed = checkpoint;
  }
}

interface Transfer {
  readonly plan: SnapshotPlan;
  readonly whole: Uint8Array;
  readonly digest: string;
}

export interface SnapshotSenderOptions extends Pick<GroupParts, 'group' | 'core' | 'transport'> {
  readonly chunkBytes?: number;
}

/** Sends snapshots to followers one chunk at a time, each after the previous one is acknowledged. */
export class SnapshotSender {
  private readonly options: SnapshotSenderOptions;
  private readonly transfers = new Map<ActorId, Transfer>();

  constructor(options: SnapshotSenderOptions) {
    this.options = options;
  }

  begin(plan: SnapshotPlan, whole: Uint8Array): void {
    for (const [to, { plan: earlier }] of this.transfers)
      if (!this.options.core.isReceivingSnapshot(to, earlier.index)) this.transfers.delete(to);
    this.transfers.set(plan.to, { plan, whole, digest: sha256Hex(whole) });
    this.sendFrom(plan.to, 0);
  }

  /** Sends the next chunk, if any. After the last one, the follower reports when the snapshot is durable. */
  acknowledged({ from, index, receivedBytes }: RaftOutput['snapshotResults'][number]): void {
    const transfer = this.transfers.get(from);
    if (transfer?.plan.index !== index || transfer.plan.term !== this.options.core.term) return;
    if (receivedBytes < transfer.whole.byteLength) this.sendFrom(from, receivedBytes);
  }

  private sendFrom(to: ActorId, offset: number): void {
    const transfer = this.transfers.get(to);
    if (transfer === undefined) return;
    const { group, core, transport, chunkBytes = LIMITS.snapshotChunkBytes } = this.options;
    const { plan, whole, digest } = transfer;
    const chunk = {
      type: 'snapshot',
      term: plan.term,
      index: plan.index,
      indexTerm: plan.indexTerm,
      offset,
      totalBytes: whole.byteLength,
      digest,
      data: whole.subarray(offset, offset + chunkBytes),
    } as const;
    if (!transport.send(to, group, chunk, [])) core.appendDropped(to);
  }
}

/** Assembles the chunks of one snapshot. A chunk of another snapshot discards the partial one. */
export class SnapshotReceiver {
  private index: LogIndex | undefined;
  private digest = '';
  private pieces: Uint8Array[] = [];
  private receivedBytes = 0;

  /**
   * Adds a chunk, and returns the offset from which the leader should continue. Also returns the snapshot once it is
   * complete and its digest matches. On a mismatch, the transfer restarts at offset 0.
   */
  take(chunk: SnapshotChunk): { readonly receivedBytes: number; readonly whole?: Uint8Array } {
    if (chunk.index !== this.index || chunk.digest !== this.digest) this.expect(chunk.index, chunk.digest);
    if (chunk.offset !== this.receivedBytes || chunk.totalBytes > LIMITS.snapshotBytes)
      return { receivedBytes: this.receivedBytes };
    this.pieces.push(chunk.data);
    this.receivedBytes += chunk.data.byteLength;
    const { receivedBytes } = this;
    if (receivedBytes < chunk.totalBytes) return { receivedBytes };
    const whole = Buffer.concat(this.pieces);
    this.expect(undefined, '');
    return sha256Hex(whole) === chunk.digest ? { receivedBytes, whole } : { receivedBytes: 0 };
  }

  private expect(index: LogIndex | undefined, digest: string): void {
    this.index = index;
    this.digest = digest;
    this.pieces = [];
    this.receivedBytes = 0;
  }
}
