import { FlotillaError, LIMITS } from '../../base/index.ts';
import {
  decodeCheckpoint,
  follows,
  type LogRecord,
  type LogTail,
  openRecord,
  proto,
  tailAfter,
} from '../../codecs/index.ts';
import { plainResponses, type Responses } from '../connection/plain-calls.ts';
import type { ReadAttempt } from '../connection/read-transports.ts';
import type { ResumableRead } from '../connection/resumable-read.ts';
import { optionsCheck } from '../options/option-check.ts';

export interface LogOptions {
  /** Default: the client's stream. */
  readonly stream?: string | undefined;
  /** The position to resume after. Default: the start of the log. */
  readonly after?: { readonly tail: LogTail; readonly incarnation: string } | undefined;
  readonly signal?: AbortSignal | undefined;
}

const checkLogOptions = optionsCheck<LogOptions>({ stream: 'string', after: 'object', signal: 'signal' });

/** Describes a log copy. It precedes the first record. */
export interface LogStart {
  /** The cluster id and the incarnation are 32 hexadecimal digits each. */
  readonly clusterId: string;
  readonly incarnation: string;
  /** The index of the last record to copy. That record is committed. */
  readonly throughIndex: number;
  /** True if a majority confirmed that the copy includes all previously acknowledged events. */
  readonly confirmed: boolean;
  readonly activeVersion: number;
  /** The state before the first record. Undefined if the caller passed `after`. */
  readonly checkpoint: Uint8Array | undefined;
}

export type LogPart =
  { readonly kind: 'start'; readonly start: LogStart } | { readonly kind: 'records'; readonly records: LogRecord[] };

/**
 * Copies a stream's log records as stored. Yields the start first, then contiguous records that follow the caller's
 * position. Each record is verified on arrival.
 */
export class LogRead implements ResumableRead<proto.ReadLogResponse, LogPart> {
  readonly signal: AbortSignal | undefined;
  private readonly stream: string;
  /** Set once the start, including any checkpoint, has been fully received. */
  private start: LogStart | undefined;
  private tail: LogTail | undefined;
  private incarnation: string;
  private announced: proto.LogStarted | undefined;
  private pieces: Uint8Array[] = [];
  private pieceBytes = 0;

  constructor(stream: string, options: LogOptions) {
    checkLogOptions(options, 'options', stream);
    const { after, signal } = options;
    this.signal = signal;
    this.stream = options.stream ?? stream;
    this.tail = after?.tail;
    this.incarnation = after?.incarnation ?? '';
  }

  get complete(): boolean {
    return this.start !== undefined && this.tail !== undefined && this.tail.index >= this.start.throughIndex;
  }

  open(attempt: ReadAttempt): Responses<proto.ReadLogResponse> {
    return plainResponses(attempt, proto.BackupServiceDefinition, 'readLog', this.request());
  }

  request(): proto.ReadLogRequest {
    const { stream, tail, incarnation } = this;
    const after = tail === undefined ? undefined : { index: tail.index, term: tail.term, checksum: tail.checksum };
    return { stream, after, incarnation };
  }

  take({ content }: proto.ReadLogResponse, address: string): LogPart | undefined {
    switch (content?.$case) {
      case 'started':
        return this.started(content.value, address);
      case 'checkpoint':
        return this.addCheckpoint(content.value);
      case 'records': {
        const records = this.takeRecords(content.value.records, address);
        return records.length === 0 ? undefined : { kind: 'records', records };
      }
      default:
        throw new FlotillaError('INTERNAL', `${address} sent an unsupported response; upgrade the client`);
    }
  }

  private started(started: proto.LogStarted, address: string): LogPart | undefined {
    if (this.start !== undefined) {
      if (started.throughIndex >= this.start.throughIndex) return undefined;
      throw new FlotillaError(
        'NOT_READY',
        `${address} is behind: it knows of ${started.throughIndex} committed records`,
      );
    }
    if (started.checkpointBytes > LIMITS.snapshotBytes)
      throw new FlotillaError(
        'MESSAGE_TOO_LARGE',
        `the checkpoint at the start of the log has an invalid size of ${started.checkpointBytes} bytes`,
      );
    this.announced = started;
    this.pieces = [];
    this.pieceBytes = 0;
    return this.tail === undefined ? undefined : this.begin(started, undefined);
  }

  private addCheckpoint(piece: Uint8Array): LogPart | undefined {
    const { announced } = this;
    if (announced === undefined || this.start !== undefined)
      throw new FlotillaError('INTERNAL', 'received an unexpected checkpoint');
    this.pieces.push(piece);
    this.pieceBytes += piece.byteLength;
    if (this.pieceBytes < announced.checkpointBytes) return undefined;
    const checkpoint = Buffer.concat(this.pieces);
    this.pieces = [];
    this.tail = decodeCheckpoint(checkpoint).before;
    return this.begin(announced, checkpoint);
  }

  /**
   * Decodes records and verifies that each follows the previous one. On a gap or a diverging history, throws DATA_LOSS
   * and accepts none of them.
   */
  private takeRecords(encoded: readonly Uint8Array[], address: string): LogRecord[] {
    const { start } = this;
    let { tail } = this;
    const records: LogRecord[] = [];
    for (const bytes of encoded) {
      const record = openRecord(bytes);
      if (tail === undefined || start === undefined || !follows(tail, record))
        throw new FlotillaError(
          'DATA_LOSS',
          `record ${record.index} that ${address} sent does not continue record ${tail?.index}`,
        );
      if (record.index > start.throughIndex) break;
      tail = tailAfter(record);
      records.push(record);
    }
    this.tail = tail;
    return records;
  }

  private begin(
    { clusterId, incarnation, throughIndex, confirmed, activeVersion }: proto.LogStarted,
    checkpoint: Uint8Array | undefined,
  ): LogPart {
    this.incarnation = incarnation;
    this.start = { clusterId, incarnation, throughIndex, confirmed, activeVersion, checkpoint };
    return { kind: 'start', start: this.start };
  }
}
