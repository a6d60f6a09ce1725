import { type ActorId, FlotillaError, LIMITS, type LogIndex, present } from '../../base/index.ts';
import { decodeCheckpoint, type LogRecord, sha256Hex } from '../../codecs/index.ts';
import { BASELINE } from '../../operations/index.ts';
import type { Append } from '../../raft/index.ts';
import type { GroupParts } from '../group-parts.ts';
import type { CheckpointPart, LogCopy, LogPart, RoundEnd, Timer } from '../ports.ts';

/** In election timeouts: how long a peer may send nothing. */
const SILENT_TIMEOUTS = 3;
/** If no peer can serve a copy, appends take over for one election timeout, and each time twice as long, up to this. */
const RETRY_TIMEOUTS_MAX = 64;

/**
 * Lets a replica that is far behind copy committed records from a peer, and adopt the peer's checkpoint instead of
 * applying them (ADR 55). Every present and future leader has these records, so elections do not concern a copy.
 */
export class LogCopier {
  private readonly parts: GroupParts;
  /** The leader's commit index when the copy was decided. No later record is copied, because a leader may lack it. */
  private target: LogIndex | undefined;
  private hasStarted = false;
  private retryMs = Number.NEGATIVE_INFINITY;
  private retryTimeouts = 1;
  private round: AbortController | undefined;

  constructor(parts: GroupParts) {
    this.parts = parts;
  }

  /** While set, nothing else may change the end of the log. */
  get isActive(): boolean {
    return this.target !== undefined;
  }

  /** Call after the consensus core has processed an append. Its records show the typical size of the missing ones. */
  consider({ commitIndex, term }: Append, records: readonly LogRecord[]): void {
    const { core, copying, stored, clock, activeVersion } = this.parts;
    if (copying === undefined || commitIndex <= core.lastIndex || this.isActive) return;
    if (records.at(-1)?.index !== core.lastIndex) return;
    const meanBytes = records.reduce((sum, { bytes }) => sum + bytes.byteLength, 0) / records.length;
    if ((commitIndex - core.lastIndex) * meanBytes < copying.backlogBytes) return;
    // An uncommitted suffix might have to be truncated, which is left to appends.
    if (term !== core.term || core.commitIndex < core.lastIndex || core.diskPressure !== 'ok') return;
    if (stored.copies === undefined || !activeVersion.has(BASELINE)) return;
    if (clock.nowMs() < this.retryMs || copying.running.size >= LIMITS.logCopiesAtOnce) return;
    copying.running.add(this.parts.group);
    this.target = commitIndex;
    core.isCopying = true;
  }

  /** Starts the copy once the disk has caught up with the log. */
  onTurn(): void {
    const { core, inbox } = this.parts;
    if (this.target === undefined || this.hasStarted || !core.isDurable) return;
    this.hasStarted = true;
    this.copy(this.target).catch((error: unknown) => inbox.fail(error));
  }

  stop(): void {
    this.round?.abort();
    this.end();
  }

  private end(): void {
    this.parts.copying?.running.delete(this.parts.group);
    this.target = undefined;
    this.parts.core.isCopying = false;
    this.hasStarted = false;
  }

  private async copy(target: LogIndex): Promise<void> {
    const { core, copying, clock, inbox, observer, settings } = this.parts;
    const peers = copying?.peers() ?? [];
    // The leader comes last, because commands wait for it.
    for (const peer of peers.toSorted((a, b) => Number(a === core.leader) - Number(b === core.leader))) {
      try {
        for (let outcome = 'more'; outcome === 'more' && inbox.isOpen;) {
          outcome = await this.copyRound(peer, target);
          if (outcome === 'done') return;
        }
      } catch (error) {
        if (!(error instanceof FlotillaError)) throw error;
        if (inbox.isOpen) observer.copyFailed?.(peer, error);
      }
    }
    // Appends take over. The leader sends them again when it misses their acknowledgement.
    this.retryMs = clock.nowMs() + this.retryTimeouts * settings.electionTimeoutMs;
    this.retryTimeouts = Math.min(RETRY_TIMEOUTS_MAX, 2 * this.retryTimeouts);
    inbox.post(() => this.end());
  }

  /** Copies and installs the records up to one of the peer's checkpoints. */
  private async copyRound(peer: ActorId, target: LogIndex): Promise<'more' | 'done' | 'nothing'> {
    const { group, stored, storage, state, inbox } = this.parts;
    const copy = present(stored.copies, 'this storage cannot copy logs').begin();
    let install: () => void;
    let end: RoundEnd | undefined;
    try {
      end = await this.receive(peer, copy, target);
      if (end === undefined) return 'nothing';
      const machine = state.decode(end.checkpoint);
      await copy.finish(end.checkpoint);
      if (inbox.isOpen) await storage.persist([{ group, records: [], copy }]).catch((error) => inbox.fail(error));
      if (!copy.isInstalled) return 'more';
      install = () => this.install(peer, copy, machine);
    } finally {
      await copy.discard();
    }
    const { isLast } = end;
    // The leader answers the acknowledgement with appends, which must not be dropped after the last round.
    inbox.post(() => {
      install();
      if (isLast) this.end();
    });
    return isLast ? 'done' : 'more';
  }

  private install(peer: ActorId, copy: LogCopy, machine: GroupParts['state']['machine']): void {
    const { core, log, state, clock, observer } = this.parts;
    const { termStarts, tail, bytes } = copy;
    const configurations = copy.memberships.map(({ index, membership }) => ({ index, configuration: membership }));
    core.appendCommitted({ termStarts, configurations, lastIndex: tail.index }, clock.nowMs());
    this.retryTimeouts = 1;
    log.skipTo(tail);
    state.replaceWith(machine);
    state.appliedBytes += bytes;
    observer.copied?.(peer, tail, bytes);
  }

  /** Returns undefined if the peer has nothing to offer. */
  private async receive(peer: ActorId, copy: LogCopy, through: LogIndex): Promise<RoundEnd | undefined> {
    const { group, copying, clock, core, observer, settings } = this.parts;
    const silenceMs = SILENT_TIMEOUTS * settings.electionTimeoutMs;
    const round = new AbortController();
    this.round = round;
    let timer: Timer | undefined;
    const awaitPart = (): void => {
      if (!round.signal.aborted) timer = clock.after(silenceMs, () => round.abort());
    };
    const checkpoint = new CheckpointReceiver();
    const take = async (part: LogPart): Promise<void> => {
      timer?.cancel();
      if (part.kind === 'checkpoint') checkpoint.add(part);
      else {
        if (core.diskPressure !== 'ok') throw new FlotillaError('DISK_NEARLY_FULL', "this node's disk is nearly full");
        observer.copying?.(part.data.byteLength);
        await copy.add(part);
        if (copy.tail.index > through) throw new FlotillaError('DATA_LOSS', 'it sent records that were not requested');
      }
      awaitPart();
    };
    awaitPart();
    try {
      await present(copying, 'the means to copy').fetch(
        peer,
        { group, after: copy.tail.index, through },
        take,
        round.signal,
      );
      return checkpoint.end;
    } catch (cause) {
      if (!round.signal.aborted) throw cause;
      throw new FlotillaError('UNREACHABLE', `it sent nothing for ${silenceMs} ms`, { cause });
    } finally {
      timer?.cancel();
      round.abort();
    }
  }
}

class CheckpointReceiver {
  end: RoundEnd | undefined;
  private readonly pieces: Uint8Array[] = [];
  private bytes = 0;

  add({ data, digest, isLast }: CheckpointPart): void {
    this.pieces.push(data);
    this.bytes += data.byteLength;
    if (this.bytes > LIMITS.snapshotBytes) throw new FlotillaError('DATA_LOSS', 'its checkpoint is too large');
    if (digest === '') return;
    const whole = Buffer.concat(this.pieces);
    if (sha256Hex(whole) !== digest) throw new FlotillaError('DATA_LOSS', 'its checkpoint is corrupt');
    this.end = { checkpoint: decodeCheckpoint(whole), isLast };
  }
}
