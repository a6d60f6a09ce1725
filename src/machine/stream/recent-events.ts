import { type ActorId, actorId, type Counter, counter, type LogIndex, logIndex, type Work } from '../../base/index.js';
import { type AppendCondition, indexedPathOf, indexedPathsOf, type LastEvent } from '../../event/index.js';

/** Where a batch stands in the log. */
export interface BatchPlace {
  readonly index: LogIndex;
  readonly baseCounter: Counter;
  readonly actor: ActorId;
}

/** An event that breaks a condition. */
export interface NewestEvent {
  readonly namespace: string;
  readonly counter: Counter;
  readonly actor: ActorId;
  /** Of the record that holds it, or of a later one that is committed, too. */
  readonly index: LogIndex;
}

/** The later one of two events. */
export function later(left: NewestEvent | undefined, right: NewestEvent | undefined): NewestEvent | undefined {
  if (left === undefined || right === undefined) return left ?? right;
  return left.counter > right.counter ? left : right;
}

/** Names are held against patterns so many steps at a time, which take up to a millisecond. */
const STEPS_AT_ONCE = 128 * 1024;

export interface RecentEventsOptions {
  /** Parts are what is passed over, and forgotten, as a whole: one ends with the batch that exceeds so many names. */
  readonly partNames: number;
  /** The newest part is never forgotten, nor are those before it that it takes for so many names. */
  readonly keptNames: number;
}

/**
 * The newest event of each namespace and type in consecutive records at the end of a log: what conditions are held
 * against without reading a batch again.
 */
export class RecentEvents {
  private readonly options: RecentEventsOptions;
  private parts: Part[] = [];

  constructor(options: RecentEventsOptions) {
    this.options = options;
  }

  add(batch: readonly LastEvent[] | UnplacedEvents, place: BatchPlace): void {
    if (batch instanceof UnplacedEvents) {
      this.parts.push(batch.placedAt(place));
      return;
    }
    let part = this.parts.at(-1);
    if (part === undefined || part.size >= this.options.partNames) {
      part = new Part();
      this.parts.push(part);
    }
    part.add(batch, place);
  }

  /**
   * Forgets parts that end with `index` or before it, but never the newest. Returns the last record that is forgotten;
   * undefined: none.
   */
  forget(index: LogIndex): LogIndex | undefined {
    let kept = this.parts.length;
    const { keptNames, partNames } = this.options;
    // A large batch has a part of its own, however few names it has.
    for (let names = 0; kept > 0 && names < keptNames; kept--)
      names += Math.max(partNames, this.parts[kept - 1]?.size ?? 0);
    while (kept > 0 && (this.parts[kept - 1]?.lastIndex ?? 0) > index) kept--;
    if (kept === 0) return undefined;
    return this.parts.splice(0, kept).at(-1)?.lastIndex;
  }

  clear(): void {
    this.parts = [];
  }

  /**
   * The newest event that breaks one of the conditions, as far as the records behind `after` tell. Patterns are held
   * against all names there.
   */
  *breaking(conditions: readonly AppendCondition[], after = logIndex(0)): Work<NewestEvent | undefined> {
    // Between two steps parts may come and go.
    const parts = this.parts.filter(({ lastIndex }) => lastIndex > after).reverse();
    let newest: NewestEvent | undefined;
    let steps = 0;
    for (const condition of conditions) {
      const { afterCounter } = condition;
      const marks = condition.namespaces.names?.map(markOf) ?? [];
      for (const part of parts) {
        let found: NewestEvent | undefined;
        for (const name of part.namesFor(condition, marks)) {
          const known = part.newestOf(name);
          if (known === undefined || known.event.index <= after || known.event.counter <= afterCounter) continue;
          steps += name.length * condition.steps;
          if (steps > STEPS_AT_ONCE) {
            yield;
            steps = 0;
          }
          if (condition.namespaces.matches(name)) found = later(found, newestOfTypes(known, condition));
        }
        newest = later(newest, found);
        if (found !== undefined) break;
      }
    }
    return newest;
  }
}

/** The events of a large batch, sorted in before the batch has a place in the log: adding them takes no time then. */
export class UnplacedEvents {
  private readonly place: BatchPlace = { index: logIndex(0), baseCounter: counter(1), actor: actorId(1) };
  private readonly part = new Part();

  /** Earlier events first. */
  add(events: readonly LastEvent[]): void {
    this.part.add(events, this.place);
  }

  /** Once. */
  placedAt(place: BatchPlace): Part {
    Object.assign(this.place, place);
    return this.part;
  }
}

/** It moves with its batch. */
class BatchEvent implements NewestEvent {
  readonly namespace: string;
  private readonly position: number;
  private readonly batch: BatchPlace;

  constructor({ namespace, position }: LastEvent, batch: BatchPlace) {
    this.namespace = namespace;
    this.position = position;
    this.batch = batch;
  }

  get counter(): Counter {
    return counter(this.batch.baseCounter + this.position);
  }

  get actor(): ActorId {
    return this.batch.actor;
  }

  get index(): LogIndex {
    return this.batch.index;
  }
}

/** The newest event of a namespace, and of each of its types where it has several. */
interface Newest {
  event: NewestEvent;
  type: string;
  byType: Map<string, NewestEvent> | undefined;
}

class Part {
  private lastPlace: BatchPlace | undefined;
  private last: NewestEvent | undefined;
  private readonly names = new Map<string, Newest>();
  /** A bit for each name: to find that a large map lacks one takes several waits for memory. */
  private readonly marks = new Uint8Array(MARKS / 8);
  /** The newest event below a path that ends in a slash: patterns begin with one. */
  private readonly paths = new Map<string, NewestEvent | undefined>();

  get size(): number {
    return this.names.size;
  }

  get lastIndex(): LogIndex {
    return this.lastPlace?.index ?? logIndex(0);
  }

  add(batch: readonly LastEvent[], place: BatchPlace): void {
    this.lastPlace = place;
    for (const each of batch) {
      const event = new BatchEvent(each, place);
      this.last = later(this.last, event);
      this.addEvent(event, each.type);
      for (const path of indexedPathsOf(event.namespace)) this.paths.set(path, later(this.paths.get(path), event));
    }
  }

  /** Events of a batch come by type, not by counter. */
  private addEvent(event: NewestEvent, type: string): void {
    const known = this.names.get(event.namespace);
    if (known === undefined) {
      const mark = markOf(event.namespace);
      this.marks[mark >>> 3] = (this.marks[mark >>> 3] ?? 0) | (1 << (mark & 7));
      this.names.set(event.namespace, { event, type, byType: undefined });
      return;
    }
    if (known.type !== type) known.byType ??= new Map([[known.type, known.event]]);
    known.byType?.set(type, event);
    if (event.counter < known.event.counter) return;
    known.event = event;
    known.type = type;
  }

  newestOf(name: string): Newest | undefined {
    return this.names.get(name);
  }

  /** What a condition's patterns have to be held against. `marks`: those of its names. */
  namesFor({ namespaces, afterCounter }: AppendCondition, marks: readonly number[]): Iterable<string> {
    if ((this.last?.counter ?? 0) <= afterCounter) return [];
    return (
      namespaces.names?.filter((_, at) => this.isMarked(marks[at] ?? 0)) ??
      this.namesBelow(namespaces.prefixes, afterCounter)
    );
  }

  private isMarked(mark: number): boolean {
    return ((this.marks[mark >>> 3] ?? 0) & (1 << (mark & 7))) !== 0;
  }

  private namesBelow(prefixes: readonly string[], afterCounter: number): Iterable<string> {
    const mayHold = (prefix: string): boolean => {
      const path = indexedPathOf(prefix);
      return path === '' || (this.paths.get(path)?.counter ?? 0) > afterCounter;
    };
    return prefixes.some(mayHold) ? this.names.keys() : [];
  }
}

const MARKS = 2 ** 17;

/** FNV-1a of the end of a name, where names differ most. */
function markOf(name: string): number {
  let hash = 0x811c9dc5;
  for (let at = Math.max(0, name.length - 48); at < name.length; at++)
    hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193);
  return (hash ^ (hash >>> 15)) & (MARKS - 1);
}

function newestOfTypes({ event, type, byType }: Newest, condition: AppendCondition): NewestEvent | undefined {
  const { types, afterCounter } = condition;
  if (types.length === 0 || types.includes(type)) return event;
  let newest: NewestEvent | undefined;
  for (const each of types) newest = later(newest, byType?.get(each));
  return newest !== undefined && newest.counter > afterCounter ? newest : undefined;
}
