import { createHash } from 'node:crypto';
import { type ActorId, FlotillaError, LIMITS, type LogIndex } from '../../base/index.js';
import type { Output, SnapshotChunk, SnapshotPlan } from '../../raft/index.js';
import { type Checkpoint, decodeCheckpoint, encodeCheckpoint } from '../../wire/index.js';
import type { GroupParts } from '../group-parts.js';

/** Lets followers that lack what the log no longer holds begin where it does, and begins so where the leader's does. */
export class Snapshots {
  /** The one that the log was replaced by last. */
  installed: Checkpoint | undefined;
  private readonly parts: Pick<GroupParts, 'group' | 'core' | 'log' | 'stored' | 'transport' | 'inbox' | 'state'>;
  private readonly sender: SnapshotSender;
  private readonly receiver = new SnapshotReceiver();

  constructor(parts: Snapshots['parts']) {
    this.parts = parts;
    this.sender = new SnapshotSender(parts);
  }

  /**
   * Sends a follower what stands before the log's begin. Never rejects: what can't be loaded is this node's failure.
   */
  async begin(plan: SnapshotPlan): Promise<void> {
    const { core, stored, inbox } = this.parts;
    const { to, index, term } = plan;
    const isWanted = (): boolean => core.term === term && core.isTakingSnapshot(to, index);
    try {
      const whole = encodeCheckpoint(await stored.checkpointAt(index));
      if (isWanted()) this.sender.begin(plan, whole);
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code !== 'POSITION_REMOVED') inbox.fail(error);
      // The log begins later by now: the follower is due for that.
      else if (isWanted()) core.appendDropped(to);
    }
  }

  carryOut({ snapshotChunk, snapshotResults }: Output): void {
    if (snapshotChunk !== undefined) this.take(snapshotChunk.from, snapshotChunk.message);
    for (const result of snapshotResults) this.sender.answered(result);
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

/** Sends followers what stands before the log's begin, piece by piece: the next one when the last has been taken in. */
export class SnapshotSender {
  private readonly options: SnapshotSenderOptions;
  private readonly transfers = new Map<ActorId, Transfer>();

  constructor(options: SnapshotSenderOptions) {
    this.options = options;
  }

  begin(plan: SnapshotPlan, whole: Uint8Array): void {
    for (const [to, { plan: earlier }] of this.transfers)
      if (!this.options.core.isTakingSnapshot(to, earlier.index)) this.transfers.delete(to);
    this.transfers.set(plan.to, { plan, whole, digest: snapshotDigest(whole) });
    this.sendFrom(plan.to, 0);
  }

  /** A follower has so much of it. Where that is all of it, what it says next is that the whole is durable. */
  answered({ from, index, receivedBytes }: Output['snapshotResults'][number]): void {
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

/** Puts the pieces of a snapshot together. One at a time: another one takes the place of what had come. */
export class SnapshotReceiver {
  private index: LogIndex | undefined;
  private digest = '';
  private pieces: Uint8Array[] = [];
  private receivedBytes = 0;

  /**
   * Takes in one piece. Returns how much is here now, for the leader to go on
   * from, and the whole once it is here and its digest is right; where that is
   * wrong, everything is asked for again.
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
    return snapshotDigest(whole) === chunk.digest ? { receivedBytes, whole } : { receivedBytes: 0 };
  }

  private expect(index: LogIndex | undefined, digest: string): void {
    this.index = index;
    this.digest = digest;
    this.pieces = [];
    this.receivedBytes = 0;
  }
}

/** SHA-256, 64 hexadecimal digits. */
export function snapshotDigest(whole: Uint8Array): string {
  return createHash('sha256').update(whole).digest('hex');
}
