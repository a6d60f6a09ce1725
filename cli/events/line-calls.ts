import { FlotillaError } from '../../src/base/index.js';
import type { EventInput } from '../../src/client/index.js';
import type { LineOf } from './lines.js';

/** One call, which becomes one atomic batch, has so many events, or so many bytes of lines, at most. */
const CALL_EVENTS = 4096;
const CALL_BYTES = 1024 * 1024;

/** Whether a call that has `count` lines of `bytes` takes no further one of `more` bytes. */
export function isCallFull(count: number, bytes: number, more: number): boolean {
  return count === CALL_EVENTS || (count > 0 && bytes + more > CALL_BYTES);
}

/** Lines as calls. */
export function* callsOf<Value>(lines: readonly LineOf<Value>[]): Generator<readonly LineOf<Value>[], void, undefined> {
  let [from, bytes] = [0, 0];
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
 * Appends the events of lines, one call after the other. So nothing stands behind a line that was refused, everything
 * before it does, and at any time it can be said which lines are there.
 */
export class LineCalls<Answer> {
  /** Events that are there. */
  private appended = 0;
  private lastLine = 0;
  /** What was sent and has no answer, or none that says what became of it. */
  private underWay: readonly LineOf<EventInput>[] = [];
  private readonly append: (events: readonly EventInput[]) => Promise<Answer>;
  private readonly onAppended: (answer: Answer, events: readonly EventInput[]) => Promise<void> | void;

  constructor(append: LineCalls<Answer>['append'], onAppended: LineCalls<Answer>['onAppended']) {
    this.append = append;
    this.onAppended = onAppended;
  }

  /** Throws what the call throws, with the line in place of its position in the call. */
  async send(lines: readonly LineOf<EventInput>[]): Promise<void> {
    const last = lines.at(-1);
    if (last === undefined) return;
    this.underWay = lines;
    const events = lines.map(({ value }) => value);
    let answer: Answer;
    try {
      answer = await this.append(events);
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.uncertain) throw error;
      this.underWay = [];
      const position = Number(POSITION.exec(error.message)?.[1]);
      const refused = lines[position];
      if (refused === undefined) throw error;
      await this.send(lines.slice(0, position));
      const message = error.message.replace(POSITION, `line ${refused.lineNumber}`).replace(ALL_OR_NOTHING, '');
      throw new FlotillaError(error.code, message, { cause: error });
    }
    this.underWay = [];
    this.appended += lines.length;
    this.lastLine = last.lineNumber;
    await this.onAppended(answer, events);
  }

  /** Which lines are there, and which may be. */
  soFar(): string {
    const known = this.appended === 0 ? 'no events were' : `${this.appended} events, up to line ${this.lastLine}, were`;
    const [from, to] = [this.underWay[0]?.lineNumber, this.underWay.at(-1)?.lineNumber];
    const unknown = from === to ? `line ${to}` : `lines ${from} to ${to}`;
    return (
      `${known} appended${to === undefined ? '' : `; ${unknown} may or may not have been appended`}; ` +
      'nothing after that'
    );
  }
}

/** How a refusal names an event of a call. */
const POSITION = /^events\[(\d+)\]/;

/** What it says of the call, of which a part goes in here all the same. */
const ALL_OR_NOTHING = /; nothing was appended$/;
