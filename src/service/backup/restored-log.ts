import { FlotillaError, invalidArgument, LIMITS, logIndex, messageOf, type NodeInstance } from '../../base/index.ts';
import {
  decodeCheckpoint,
  follows,
  type LogRecord,
  type LogTail,
  type Membership,
  openRecord,
  sealRecord,
  sha256Hex,
  tailAfter,
} from '../../codecs/index.ts';
import type { GroupRestoring, UnfinishedGroup } from '../../raft-group/index.ts';
import type { CatalogueEntry } from '../../state-machines/cluster/index.ts';
import { LEGACY_RULES_END, LEGACY_RULES_START, rulesAfter, STREAM_KIND } from '../../state-machines/stream/index.ts';
import { asRestored } from '../../stream/index.ts';

export interface RestoredLogOptions {
  readonly storage: GroupRestoring;
  /** The stream being restored. */
  readonly entry: Pick<CatalogueEntry, 'group' | 'incarnation'>;
  /** The node that performs the restore. */
  readonly self: NodeInstance;
  readonly checkpointBytes: number;
}

interface OpenLog {
  readonly group: UnfinishedGroup;
  /** Validates each record, so that none is stored that a node could not apply. */
  readonly machine: ReturnType<typeof STREAM_KIND.initial>;
  /** `copied` is the tail of the source log, and `tail` is the tail of the restored log. */
  copied: LogTail;
  tail: LogTail;
}

/** Builds a new stream's log from a backup. The restoring node is initially the only member of its Raft group. */
export class RestoredLog {
  private readonly options: RestoredLogOptions;
  private readonly pieces: Uint8Array[] = [];
  private pieceBytes = 0;
  private log: OpenLog | undefined;

  constructor(options: RestoredLogOptions) {
    const { checkpointBytes } = options;
    if (checkpointBytes < 1 || checkpointBytes > LIMITS.snapshotBytes)
      throw invalidArgument(`start.checkpoint_bytes: ${checkpointBytes} is not from 1 to ${LIMITS.snapshotBytes}`);
    this.options = options;
  }

  async addCheckpoint(piece: Uint8Array): Promise<void> {
    const { checkpointBytes } = this.options;
    this.pieces.push(piece);
    this.pieceBytes += piece.byteLength;
    if (this.pieceBytes > checkpointBytes) throw invalidArgument('checkpoint: received more bytes than announced');
    if (this.pieceBytes === checkpointBytes) this.log = await this.begin(Buffer.concat(this.pieces.splice(0)));
  }

  /** Resolves once the records are durable. */
  async addRecords(encoded: readonly Uint8Array[]): Promise<void> {
    const log = this.openLog;
    const records = encoded.map((bytes) => this.append(log, openRecord(bytes)));
    const { term } = log.tail;
    if (records.length > 0) await log.group.persist({ records, hardState: { term, vote: undefined } });
  }

  /** Marks the stored log as complete. */
  async finish(): Promise<void> {
    const { group, machine, tail } = this.openLog;
    if (machine.isLegacy) await group.persist({ records: [noOpAfter(tail, tail, LEGACY_RULES_END)] });
    // From here on, the log is cleaned up by deleting its stream instead of by `abandon`.
    this.log = undefined;
    await group.finish();
  }

  async abandon(): Promise<void> {
    await this.log?.group.abandon();
  }

  private get openLog(): OpenLog {
    if (this.log !== undefined) return this.log;
    throw invalidArgument(`checkpoint: received only ${this.pieceBytes} of ${this.options.checkpointBytes} bytes`);
  }

  private async begin(checkpoint: Uint8Array): Promise<OpenLog> {
    const { storage, self, entry } = this.options;
    const { before, state } = ofCopy('the checkpoint', () => decodeCheckpoint(checkpoint));
    const isWhole = before.index === 0;
    const machine = ofCopy('the checkpoint', () => (isWhole ? STREAM_KIND.initial() : STREAM_KIND.decode(state)));
    const membership: Membership = {
      voters: [self.actor],
      outgoing: [],
      learners: [],
      members: [{ actor: self.actor, instance: self.instance }],
    };
    const { group, incarnation } = entry;
    const unfinished = await storage.restoreGroup({ group, incarnation, machine: STREAM_KIND.name, membership });
    const log = { group: unfinished, machine, copied: before, tail: before };
    if (isWhole) return log;
    this.log = log;
    const snapshot = { incarnation, before, membership, membershipIndex: logIndex(0), state };
    await unfinished.persist({ records: [], hardState: { term: before.term, vote: undefined }, snapshot });
    return log;
  }

  private append(log: OpenLog, copied: LogRecord): LogRecord {
    if (!follows(log.copied, copied))
      throw new FlotillaError('DATA_LOSS', `record ${copied.index} does not continue record ${log.copied.index}`);
    const record = sealedBehind(log, copied);
    ofCopy(`record ${record.index}`, () => log.machine.apply(record, sha256Hex));
    log.copied = tailAfter(copied);
    log.tail = tailAfter(record);
    return record;
  }
}

/**
 * Replaces configuration records with no-ops and recomputes the checksums of later records. The source stream's members
 * may be nodes of this cluster, and the old configurations must not make them voters.
 */
function sealedBehind({ tail, machine }: OpenLog, record: LogRecord): LogRecord {
  if (record.kind === 'configuration') {
    // The no-op must select the same producer deduplication rules (legacy or current) as the record that it replaces.
    if (rulesAfter(record) === 'legacy') return noOpAfter(tail, record, LEGACY_RULES_START);
    return noOpAfter(tail, record, machine.isLegacy ? LEGACY_RULES_END : new Uint8Array(0));
  }
  if (record.previousChecksum === tail.checksum) return asRestored(record);
  const { kind, term, firstCounter, eventCount, payload, timeMs: appendedMs } = record;
  const unsealed = { kind, term, firstCounter, eventCount, payloadBytes: payload.byteLength, appendedMs };
  return sealRecord(tail, unsealed, (target) => target.set(payload));
}

function noOpAfter(tail: LogTail, { term, timeMs }: Pick<LogTail, 'term' | 'timeMs'>, payload: Uint8Array): LogRecord {
  const unsealed = { term, eventCount: 0, payloadBytes: payload.byteLength, appendedMs: timeMs };
  return sealRecord(tail, { kind: 'no-op', ...unsealed }, (target) => target.set(payload));
}

/** Reports a decoding failure as DATA_LOSS in the backup instead of as an internal error of this node. */
function ofCopy<Result>(what: string, read: () => Result): Result {
  try {
    return read();
  } catch (cause) {
    if (cause instanceof FlotillaError) throw cause;
    throw new FlotillaError('DATA_LOSS', `${what} is not valid stream data: ${messageOf(cause)}`, { cause });
  }
}
