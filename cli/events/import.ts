import type { Readable } from 'node:stream';
import type { Command } from 'commander';
import { actorId, type Counter, counter, finish, firstWhere, LIMITS } from '../../src/base/index.js';
import type { EventInput, FlotillaClient } from '../../src/client/index.js';
import {
  checkNamespace,
  checkNewEvent,
  type EventId,
  formatEventId,
  isSystemNamespace,
  type NewEvent,
  queryItemsFrom,
} from '../../src/event/index.js';
import { compileFilter, type ExportedEvent, exportedEventFromJson, type Filter } from '../../src/wire/index.js';
import { addFilterOptions, filterOf } from '../io/filter-options.js';
import { clientCommand, openClient, Settings } from '../io/options.js';
import { EXIT, note, printResult, warn, withProgress } from '../io/output.js';
import { untilInterrupted } from '../server/stop-requests.js';
import { isCallFull, LineAppender } from './line-appender.js';
import { JSON_LINE_BYTES, jsonText, linesOf, openInput, type ParsedLine, readLines, textUntil } from './lines.js';
import { systemEventsText } from './system-globs.js';

const HELP = `Events get new ids and timestamps. To preserve them, use "flotilla backup" instead.
If an import fails, it reports the last imported line. The output of "flotilla dump"
and "flotilla salvage" is also accepted.

A parent id is remapped if the parent appears earlier in the import. Otherwise it is
dropped and counted. An event must wait for its parent's new id, so a long chain
takes one round trip per event unless you use --keep-parents.

Examples:
  $ flotilla export -n '/orders/**' -o orders.jsonl
  $ flotilla import -H other-cluster orders.jsonl
  $ flotilla export | flotilla import -H other-cluster`;

/** `flotilla import`: appends exported events to a stream. */
export function importCommand(): Command {
  const command = addFilterOptions(clientCommand('import', 'append events from an export', HELP))
    .argument('[file]', 'file of JSON lines, or - for stdin (default: stdin)')
    .option('--keep-parents', 'keep parent ids unchanged')
    .option('--system-prefix <namespace>', 'import system events below this namespace instead of skipping them')
    .option('--dry-run', 'validate the input without appending')
    .option('--json', 'print the result as JSON');
  return command.action(async (path: string | undefined) => {
    const settings = new Settings(command);
    const { glob: globs, type: types, anyOf, ...terms } = await filterOf(settings);
    const job = {
      source: await openInput(path === '-' ? undefined : path),
      filter: compileFilter({ globs, types, anyOf: anyOf && queryItemsFrom(anyOf, 'anyOf'), ...terms }),
      json: settings.flag('json'),
      systemPrefix: settings.checkedText('system-prefix', (text) => checkNamespace(text, 'prefix')),
      keepParents: settings.flag('keep-parents'),
    };
    // Like `produce`, stay connected to the node that the user specified.
    const client = await openClient(settings, { followLeader: false });
    const target = settings.flag('dry-run') ? undefined : client;
    process.exitCode = await withProgress('importing', (setProgress) => new ImportRun(target, job, setProgress).run());
    await client.close();
  });
}

/** The parsed options of `flotilla import`. */
export interface ImportJob {
  readonly source: Readable;
  readonly filter: Filter;
  readonly json: boolean;
  readonly systemPrefix: string | undefined;
  readonly keepParents: boolean;
}

/**
 * Appends exported events one batch at a time. All events before a failure are imported, and none after it. Without a
 * client, the input is only validated.
 */
class ImportRun {
  private readonly client: FlotillaClient | undefined;
  private readonly job: ImportJob;
  private readonly calls: LineAppender<EventId>;
  private readonly ids = new ImportedIds();
  private readonly stop = new AbortController();
  private waiting: ParsedLine<EventInput>[] = [];
  private waitingBytes = 0;
  /** The original ids of the pending and in-flight events. */
  private oldIds: (EventId | undefined)[] = [];
  private waitingIds = new Set<string>();
  private lostParents = 0;
  private skipped = 0;
  private imported = 0;

  constructor(client: FlotillaClient | undefined, job: ImportJob, setProgress: (doing: string) => void) {
    this.client = client;
    this.job = job;
    this.calls = new LineAppender(
      (events) => this.append(events),
      (first, { length }) => {
        this.imported += length;
        this.learnIds(first, this.oldIds.splice(0, length));
        setProgress(`importing: ${this.imported} events`);
      },
    );
  }

  /** Resolves to the exit code. */
  async run(): Promise<number> {
    let failure: unknown;
    try {
      await untilInterrupted(this.stop, () => this.importAll());
    } catch (error) {
      failure = error;
    }
    if (this.skipped > 0)
      warn(`skipped ${systemEventsText(this.skipped)}; use --system-prefix to import them under another namespace`);
    if (this.lostParents > 0)
      warn(
        `${this.lostParents} events lost their parent id because the parent is not earlier in the import; ` +
          'use --keep-parents to keep the original ids',
      );
    if (failure !== undefined) {
      if (this.client !== undefined) note(this.calls.progressText());
      throw failure;
    }
    if (this.stop.signal.aborted) {
      note(`interrupted: ${this.calls.progressText()}`);
      return EXIT.interrupted;
    }
    const dryRun = this.client === undefined;
    const text = dryRun ? `${this.imported} events can be imported\n` : `Imported ${this.imported} events\n`;
    await printResult(this.job.json ? { count: this.imported, dryRun } : text);
    return EXIT.success;
  }

  private async importAll(): Promise<void> {
    const lines = linesOf(textUntil(this.stop.signal, this.job.source), JSON_LINE_BYTES);
    const parse = (line: Uint8Array, field: string): ExportedEvent | undefined =>
      exportedEventOf(line, field, this.job.systemPrefix);
    let refusal: unknown;
    for await (const some of untilFailure(readLines(lines, parse), (error) => (refusal = error))) {
      for (const line of some) {
        if (this.stop.signal.aborted) return;
        if (isSystemNamespace(line.value.event.namespace)) this.skipped++;
        else if (isSelected(this.job.filter, line.value)) await this.add(line);
      }
    }
    if (!this.stop.signal.aborted) await this.send();
    if (refusal !== undefined) throw refusal;
  }

  private async add({ value: { id, event }, ...line }: ParsedLine<ExportedEvent>): Promise<void> {
    const { parentId } = event;
    const needsReceipt =
      parentId !== undefined && !this.job.keepParents && this.waitingIds.has(formatEventId(parentId));
    // A parent event's new id is known only once its batch is acknowledged.
    if (needsReceipt || isCallFull(this.waiting.length, this.waitingBytes, line.bytes)) await this.send();
    const newParent = this.newParentOf(event);
    const value = { ...event, parentId: newParent === undefined ? undefined : formatEventId(newParent) };
    this.waiting.push({ ...line, value });
    this.waitingBytes += line.bytes;
    this.oldIds.push(id);
    if (id !== undefined) this.waitingIds.add(formatEventId(id));
  }

  private newParentOf({ parentId }: NewEvent): EventId | undefined {
    if (parentId === undefined || this.job.keepParents) return parentId;
    const found = this.ids.find(parentId);
    if (found === undefined) this.lostParents++;
    return found;
  }

  private async send(): Promise<void> {
    const { waiting } = this;
    this.waiting = [];
    this.waitingBytes = 0;
    this.waitingIds = new Set();
    await this.calls.send(waiting);
  }

  /** Resolves to the id of the first event. */
  private async append(events: readonly EventInput[]): Promise<EventId> {
    if (this.client === undefined) return { counter: counter(this.imported + 1), actor: actorId(1) };
    return (await this.client.append(events)).eventId;
  }

  private learnIds(first: EventId, oldIds: readonly (EventId | undefined)[]): void {
    for (const [position, id] of oldIds.entries())
      if (id !== undefined) this.ids.add(id, { counter: counter(first.counter + position), actor: first.actor });
  }
}

/** Passes a source's error to `onFailure` and ends normally, so that the earlier values can be processed first. */
async function* untilFailure<Value>(
  source: AsyncIterable<Value>,
  onFailure: (error: unknown) => void,
): AsyncGenerator<Value, void, undefined> {
  try {
    yield* source;
  } catch (error) {
    onFailure(error);
  }
}

function isSelected({ namespaces, condition }: Filter, { event, timestamp }: ExportedEvent): boolean {
  if (!namespaces.matches(event.namespace)) return false;
  if (condition === undefined) return true;
  // A placeholder, because filter conditions never use the id.
  const id = { counter: counter(1), actor: actorId(1) };
  const { namespace, parentId, type, contentType, metadata, tags, data } = event;
  const timestampMs = Date.parse(String(timestamp));
  return finish(condition({ id, timestampMs, namespace, parentId, type, contentType, metadata, tags, data }));
}

const DUMP_HEADER = /^\{"stream":"[\w.-]+","incarnation":"[0-9a-f]{32}"\}\s*$/;

function exportedEventOf(line: Uint8Array, field: string, systemPrefix: string | undefined): ExportedEvent | undefined {
  const text = jsonText(line, field);
  if (text === undefined || DUMP_HEADER.test(text)) return undefined;
  let exported = exportedEventFromJson(text, field);
  const { id, event } = exported;
  if (id !== undefined && isSystemNamespace(event.namespace)) {
    if (systemPrefix === undefined) return exported;
    exported = { ...exported, event: { ...event, namespace: systemPrefix.replace(/\/$/, '') + event.namespace } };
  }
  checkNewEvent(exported.event, { eventDataBytes: LIMITS.eventDataBytesMax }, field);
  return exported;
}

/** A run of events whose ids are consecutive and have one actor, both before and after the import. */
interface IdRun {
  readonly oldFirst: EventId;
  readonly newFirst: EventId;
  count: number;
}

/**
 * Maps the original ids of an export to their new ids. Original ids ascend, so a step back means that another export
 * has started, which clears the map. Beyond the size limit, the oldest entries are dropped.
 */
export class ImportedIds {
  private runs: IdRun[] = [];
  private last: Counter = counter(0);

  /** Records the new id of an imported event. */
  add(oldId: EventId, newId: EventId): void {
    if (oldId.counter <= this.last) this.runs = [];
    this.last = oldId.counter;
    const latest = this.runs.at(-1);
    if (
      latest !== undefined &&
      continues(latest.oldFirst, latest.count, oldId) &&
      continues(latest.newFirst, latest.count, newId)
    ) {
      latest.count++;
      return;
    }
    if (this.runs.length === LIMITS.importedStretches) this.runs = this.runs.slice(LIMITS.importedStretches / 2);
    this.runs.push({ oldFirst: oldId, newFirst: newId, count: 1 });
  }

  /** Returns undefined if the event was not imported or its entry has been dropped. */
  find(oldId: EventId): EventId | undefined {
    const stretch = this.runs[firstWhere(this.runs, ({ oldFirst }) => oldFirst.counter > oldId.counter) - 1];
    if (stretch === undefined || stretch.oldFirst.actor !== oldId.actor) return undefined;
    const offset = oldId.counter - stretch.oldFirst.counter;
    if (offset >= stretch.count) return undefined;
    return { counter: counter(stretch.newFirst.counter + offset), actor: stretch.newFirst.actor };
  }
}

function continues(first: EventId, count: number, id: EventId): boolean {
  return id.actor === first.actor && id.counter === first.counter + count;
}
