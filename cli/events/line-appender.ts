import { FlotillaError, rejectedEventOf } from '../../src/base/index.ts';
import type { EventInput } from '../../src/client/index.ts';
import { eventsText } from '../io/output.ts';
import type { ParsedLine } from './lines.ts';

/** The maximum number of events and of input bytes in one call, which becomes one atomic batch. */
const CALL_EVENTS = 4096;
const CALL_BYTES = 1024 * 1024;

/** Whether a call with `count` lines totaling `bytes` has no room for another line of `more` bytes. */
export function isCallFull(count: number, bytes: number, more: number): boolean {
  return count === CALL_EVENTS || (count > 0 && bytes + more > CALL_BYTES);
}

/** Splits lines into groups that each fit into one call. */
export function* callsOf<Value>(
  lines: readonly ParsedLine<Value>[],
): Generator<readonly ParsedLine<Value>[], void, undefined> {
  let from = 0;
  let bytes = 0;
  for (const [position, line] of lines.entries()) {
    if (isCallFull(position - from, bytes, line.bytes)) {
      yield lines.slice(from, position);
      [from, bytes] = [position, 0];
    }
    bytes += line.bytes;
  }
  yield lines.slice(from);
}

/**
 * Appends the events of input lines, one call at a time. All lines before a rejected line are appended and none after
 * it, so the progress can be reported at any time.
 */
export class LineAppender<Answer> {
  /** The number of events that have been appended. */
  private appended = 0;
  private lastLine = 0;
  /** The lines that are in flight or whose outcome is unknown. */
  private inFlight: readonly ParsedLine<EventInput>[] = [];
  private readonly append: (events: readonly EventInput[]) => Promise<Answer>;
  private readonly onAppended: (answer: Answer, events: readonly EventInput[]) => Promise<void> | void;

  constructor(append: LineAppender<Answer>['append'], onAppended: LineAppender<Answer>['onAppended']) {
    this.append = append;
    this.onAppended = onAppended;
  }

  /** Appends lines in one call. In errors, the event's position in the batch is replaced with its line number. */
  async send(lines: readonly ParsedLine<EventInput>[]): Promise<void> {
    const last = lines.at(-1);
    if (last === undefined) return;
    this.inFlight = lines;
    const events = lines.map(({ value }) => value);
    let answer: Answer;
    try {
      answer = await this.append(events);
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.uncertain) throw error;
      this.inFlight = [];
      const rejected = rejectedEventOf(error);
      const line = rejected && lines[rejected.position];
      if (rejected === undefined || line === undefined) throw error;
      await this.send(lines.slice(0, rejected.position));
      throw new FlotillaError(error.code, `line ${line.lineNumber}${rejected.problem}`, { cause: error });
    }
    this.inFlight = [];
    this.appended += lines.length;
    this.lastLine = last.lineNumber;
    await this.onAppended(answer, events);
  }

  /** Describes which lines were appended and which may have been. `advice` is about skipping them. */
  progressText(advice = ''): string {
    if (this.appended + this.inFlight.length === 0) return 'no events were appended';
    const stored = `${eventsText(this.appended)}, up to line ${this.lastLine}, ${this.appended === 1 ? 'was' : 'were'}`;
    const known = this.appended === 0 ? 'no events were' : stored;
    const from = this.inFlight[0]?.lineNumber;
    const to = this.inFlight.at(-1)?.lineNumber;
    const unknown = from === to ? `line ${to}` : `lines ${from} to ${to}`;
    return (
      `${known} appended${to === undefined ? '' : `; ${unknown} may or may not have been appended`}; ` +
      `nothing after that${advice}`
    );
  }
}
