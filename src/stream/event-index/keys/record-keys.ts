import { consecutive, firstWhere, LIMITS, present, type Work } from '../../../base/index.ts';
import { type BodyReader, batchesOf, type LogRecord, openingStoredBatch, plainSizeOf } from '../../../codecs/index.ts';
import type { StoredBatch } from '../../../event/index.ts';
import { componentKeysOf, isKindKey, UNLISTED_COMPONENTS } from './component-keys.ts';
import { PAGE_EVENTS, writePage } from './id-pages.ts';
import { counterKey, KEY_KINDS, keyOf, TAG_END, TAG_PREFIX, typeHashOf, typeKey, UNLISTED_TAGS } from './keys.ts';
import { type EventSink, FORMS, type Form, writeIdsPosting } from './posting.ts';
import { RecordCopies } from './record-copies.ts';
import { idPositionIn, nameTestOf, templateKeyOf } from './template-keys.ts';

/**
 * The events of a key are copied into the index, unless they make up at least this fraction of their record and at
 * least `LOG_BYTES`.
 */
export const LOG_SHARE = 1 / 16;
export const LOG_BYTES = 2048;
/**
 * A batch stores a repeated string once, whereas copies store it once per event. This limits how many bytes that may
 * add per event.
 */
const GROWTH_BYTES = 256;
/** The approximate size of a copy's fixed fields. */
const ROW_OVERHEAD_BYTES = 12;
/**
 * The index stores a copy of an event under each of its tags, unless the event has more tags than this or its record's
 * copies would exceed `TAG_COPY_BYTES`.
 */
export const COPIED_TAGS = 4;
const TAG_COPY_BYTES = COPIED_TAGS * LIMITS.entryBytes;
/** Smaller batches come from commands, whose other work far exceeds that for their copies. */
const DEFERRED_BATCH_EVENTS = 32;
/** The maximum number of tag keys for one record, which limits memory use. See {@link UNLISTED_TAGS}. */
const TAG_KEYS_MAX = COPIED_TAGS * LIMITS.eventsPerBatch;
/** The same for component keys. See {@link UNLISTED_COMPONENTS}. */
const COMPONENT_KEYS_MAX = 2 * LIMITS.eventsPerBatch;
/** This many names of a record keep the keys of their ids before they share a template, so that few templates exist. */
const UNSHARED_NAMES = 8;
const BULK_EVENTS_PER_NAME = 32;
const TESTED_TEMPLATES = 8;
/** The kinds that are rare in a record are copied under their last word too, up to this fraction of its bytes. */
const RARE_SHARE = 1 / 8;
/** Reading this many events by their ids costs less than reading even a small record. */
export const FEW_IDS = 4;
/** Reading an event by its id costs about as much as reading this much of a record. */
export const BYTES_PER_ID = 4096;
const EVENTS_AT_ONCE = 512;
/** Opening a batch costs about as much as grouping this many events. */
const BATCH_WEIGHT = 8;

/** The events of one key in the record. */
class KeyEvents {
  /** The key is these three parts. See `PostingSink.open`. */
  readonly key: string;
  readonly second: string;
  readonly third: string;
  readonly counters: number[] = [];
  /** The approximate size of the copies of these events. */
  bytes = 0;
  isCopied = false;
  /** Of a namespace: the component keys of its previous event. */
  components: readonly KeyEvents[] | undefined = undefined;
  /** The tag names in those keys, or in the key of a type. */
  suffix = '';

  constructor(key: string, second = '', third = '') {
    this.key = key;
    this.second = second;
    this.third = third;
  }
}

/** The names of a record that differ only in one id, and the keys that they share if they have the same tag names. */
interface Template {
  readonly key: string;
  names: number;
  suffix: string | undefined;
  components: readonly KeyEvents[];
}

interface OpenBatch {
  readonly stored: StoredBatch;
  readonly body: BodyReader;
  /** These are indexed by position in the batch's lists of distinct namespaces, types and tags. */
  readonly namespaces: KeyEvents[];
  readonly typeHashes: string[];
  readonly types: KeyEvents[];
  readonly tagKeyEnds: string[];
  /** The key of each tag with the type of its first event. */
  readonly tags: KeyEvents[];
}

/** Derives the keys of one record with events, and copies the events that would be expensive to read from the log. */
export class RecordKeys {
  private readonly record: LogRecord;
  private readonly sink: EventSink;
  private readonly batches: OpenBatch[] = [];
  private lastBatch: OpenBatch | undefined;
  private readonly namespaces: KeyEvents[] = [];
  /** Only needed if the record has several batches, because a batch lists each namespace once. */
  private namespacesByKey: Map<string, KeyEvents> | undefined;
  private readonly types = new Map<string, KeyEvents>();
  private readonly components = new Map<string, KeyEvents>();
  private readonly templates = new Map<string, Template>();
  /** The first templates that are shared. Testing them costs less than deriving the template of a name. */
  private readonly tested: { readonly template: Template; readonly has: (namespace: string) => boolean }[] = [];
  /** Whether the current batch has so many events per name that each name may have a template. */
  private isBulk = false;
  /** Set if all batches have the same actor. */
  private actor: number | undefined;
  private readonly tags: KeyEvents[] = [];
  /** In a record with one batch, this omits the keys in `OpenBatch.tags`, which are found without hashing a string. */
  private readonly tagsByKey = new Map<string, KeyEvents>();
  private readonly parents = new Map<string, KeyEvents>();
  private readonly tagged = new KeyEvents(UNLISTED_TAGS);
  private eventBytes = 0;
  private work = 0;
  private readonly copies: RecordCopies;

  constructor(record: LogRecord, sink: EventSink) {
    this.record = record;
    this.sink = sink;
    this.copies = new RecordCopies(record, sink, (counter) => this.batchOf(counter));
  }

  /** Whether {@link adding} has copied every event under its namespace. */
  get hasCopiedAll(): boolean {
    return this.namespaces.every(({ isCopied }) => isCopied);
  }

  *adding(): Work<void> {
    const { record } = this;
    yield* this.grouping();
    const plainBytes = plainSizeOf(record);
    const mayCopy = this.eventBytes <= plainBytes + GROWTH_BYTES * record.eventCount;
    const copiedBelow = mayCopy ? Math.max(LOG_BYTES, LOG_SHARE * this.eventBytes) : 0;
    for (const events of this.namespaces) {
      if (events.bytes < copiedBelow) this.copy(events, false);
      else this.list(events, 0);
      if (this.isDue(events.counters.length)) yield;
    }
    yield* this.addingPages();
    const idsMax = Math.floor(plainBytes / BYTES_PER_ID);
    yield* this.addingTags(copiedBelow, Math.max(1, idsMax));
    const fewIds = Math.max(FEW_IDS, idsMax);
    for (const events of this.types.values()) if (this.isDue(this.list(events, fewIds))) yield;
    for (const events of this.parents.values()) if (this.isDue(this.list(events, fewIds))) yield;
    yield* this.addingComponents(fewIds);
  }

  private *addingComponents(idsMax: number): Work<void> {
    const { record } = this;
    if (this.components.size > COMPONENT_KEYS_MAX) {
      const all = consecutive(record.firstCounter, record.eventCount);
      writeIdsPosting(this.sink.open(UNLISTED_COMPONENTS), { index: record.index, form: FORMS.log }, all, this.actorOf);
      return;
    }
    let freeBytes = RARE_SHARE * this.eventBytes;
    for (const events of this.components.values()) {
      const { key, counters } = events;
      const isRare = counters.length <= LOG_SHARE * record.eventCount && isKindKey(key) && counters.every(this.hasCopy);
      const bytes = isRare ? counters.reduce((sum, counter) => sum + this.namespaceOf(counter).bytes, 0) : undefined;
      if (bytes !== undefined && bytes <= freeBytes) {
        this.copy(events, true);
        freeBytes -= bytes;
      } else this.list(events, idsMax);
      if (this.isDue(counters.length)) yield;
    }
  }

  private *grouping(): Work<void> {
    const batches = batchesOf(this.record);
    if (batches.length > 1) this.namespacesByKey = new Map();
    if (batches.every(({ header }) => header.actor === batches[0]?.header.actor)) this.actor = batches[0]?.header.actor;
    for (const stored of batches) {
      const body = yield* openingStoredBatch(stored);
      const batch = { stored, body, namespaces: [], typeHashes: [], types: [], tagKeyEnds: [], tags: [] };
      this.batches.push(batch);
      this.isBulk = body.count >= BULK_EVENTS_PER_NAME * body.namespaces.length;
      const weight = body.columns.tags === undefined ? 1 : COPIED_TAGS;
      for (let from = 0, end = 0; from < body.count; from = end) {
        end = Math.min(body.count, from + EVENTS_AT_ONCE / weight);
        this.group(batch, from, end);
        if (this.isDue(weight * (end - from) + BATCH_WEIGHT)) yield;
      }
    }
    yield;
  }

  private group(batch: OpenBatch, from: number, end: number): void {
    const { stored, body, namespaces, typeHashes, types } = batch;
    const { columns } = body;
    const commonBytes = commonAttributeBytes(body);
    for (let position = from; position < end; position++) {
      const counter = stored.header.baseCounter + position;
      const distinct = body.namespaceIndexOf(position);
      namespaces[distinct] ??= this.namespaceEvents(keyOf(body.namespaceOf(position)));
      const events = namespaces[distinct];
      const tags = body.tagsOf(position);
      let bytes = events.key.length + body.dataLengthOf(position) + (commonBytes ?? attributeBytes(body, position));
      if (tags !== undefined) for (const tag of tags) bytes += tag.length;
      events.counters.push(counter);
      events.bytes += bytes;
      this.eventBytes += bytes;
      const parent = columns.parents && body.parentOf(position);
      if (parent) eventsOf(this.parents, counterKey(KEY_KINDS.parent, parent.counter)).counters.push(counter);
      const suffix = this.sink.tagNames.suffixOf(tags);
      this.groupByComponents(events, body.namespaces[distinct] ?? '', suffix, counter);
      if (columns.types === undefined && tags === undefined) continue;
      const type = body.typeOf(position);
      const typeAt = columns.types?.index?.[position] ?? 0;
      typeHashes[typeAt] ??= typeHashOf(type ?? '');
      if (type !== undefined) types[typeAt] = this.groupByType(types[typeAt], typeHashes[typeAt], suffix, counter);
      if (tags === undefined) continue;
      this.sink.noteTagged(typeHashes[typeAt], body.namespaceOf(position));
      batch.tagKeyEnds[typeAt] ??= TAG_END + typeHashes[typeAt];
      this.groupByTags(batch, position, batch.tagKeyEnds[typeAt], bytes);
    }
  }

  private groupByComponents(named: KeyEvents, namespace: string, suffix: string, counter: number): void {
    if (named.components === undefined || named.suffix !== suffix) {
      if (this.components.size > COMPONENT_KEYS_MAX) return;
      named.components = this.sharedKeys(namespace, suffix) ?? this.eventsUnder(componentKeysOf(namespace, suffix));
      named.suffix = suffix;
    }
    for (const { counters } of named.components) counters.push(counter);
  }

  private sharedKeys(namespace: string, suffix: string): readonly KeyEvents[] | undefined {
    const template = this.templateOf(namespace);
    if (template === undefined || (++template.names <= UNSHARED_NAMES && !this.isBulk)) return undefined;
    const { key, names } = template;
    if (names === UNSHARED_NAMES + 1 && this.tested.length < TESTED_TEMPLATES)
      this.tested.push({ template, has: nameTestOf(key) });
    if (template.suffix !== suffix)
      template.components = this.eventsUnder(componentKeysOf(namespace, suffix).toSpliced(idPositionIn(key), 1, key));
    template.suffix = suffix;
    return template.components;
  }

  private templateOf(namespace: string): Template | undefined {
    for (const { template, has } of this.tested) if (has(namespace)) return template;
    const key = this.record.eventCount > UNSHARED_NAMES ? templateKeyOf(namespace) : undefined;
    if (key === undefined) return undefined;
    const template = this.templates.get(key) ?? { key, names: 0, suffix: undefined, components: [] };
    if (template.names === 0) this.templates.set(key, template);
    return template;
  }

  private eventsUnder(keys: readonly string[]): KeyEvents[] {
    return keys.map((key) => eventsOf(this.components, key));
  }

  /** `previous` holds the type's previous event. */
  private groupByType(previous: KeyEvents | undefined, typeHash: string, suffix: string, counter: number): KeyEvents {
    const events = previous?.suffix === suffix ? previous : eventsOf(this.types, typeKey(typeHash) + suffix);
    events.suffix = suffix;
    events.counters.push(counter);
    return events;
  }

  private groupByTags(batch: OpenBatch, position: number, keyEnd: string, bytes: number): void {
    const { distinct, offsets, index } = present(batch.body.columns.tags, 'the batch has no tags');
    const counter = batch.stored.header.baseCounter + position;
    this.tagged.counters.push(counter);
    if (this.tags.length > TAG_KEYS_MAX) return;
    const start = offsets[position] ?? 0;
    const end = offsets[position + 1] ?? 0;
    for (let at = start; at < end; at++) {
      const entry = index[at] ?? 0;
      const first = batch.tags[entry];
      const isNew = first === undefined && this.namespacesByKey === undefined;
      const events = first?.third === keyEnd ? first : this.tagEvents(keyOf(distinct[entry] ?? ''), keyEnd, isNew);
      batch.tags[entry] = first ?? events;
      events.counters.push(counter);
      events.bytes += end - start > COPIED_TAGS ? Number.POSITIVE_INFINITY : bytes;
    }
  }

  private tagEvents(tag: string, keyEnd: string, isNew: boolean): KeyEvents {
    const key = isNew ? undefined : tag + keyEnd;
    const known = key === undefined ? undefined : this.tagsByKey.get(key);
    if (known !== undefined) return known;
    const events = new KeyEvents(TAG_PREFIX, tag, keyEnd);
    if (key !== undefined) this.tagsByKey.set(key, events);
    this.tags.push(events);
    return events;
  }

  private namespaceEvents(key: string): KeyEvents {
    const known = this.namespacesByKey?.get(key);
    if (known !== undefined) return known;
    const events = new KeyEvents(key);
    this.namespacesByKey?.set(key, events);
    this.namespaces.push(events);
    return events;
  }

  private *addingTags(copiedBelow: number, idsMax: number): Work<void> {
    if (this.tags.length > TAG_KEYS_MAX) {
      this.list(this.tagged, 0);
      return;
    }
    const mayDefer = this.batches.some(({ body }) => body.count >= DEFERRED_BATCH_EVENTS) && this.hasCopiedAll;
    let copiedBytes = 0;
    for (const events of this.tags) {
      if (events.bytes < copiedBelow && copiedBytes < TAG_COPY_BYTES) {
        if (mayDefer && this.sink.deferCopies()) this.writeIds(events, FORMS.ids, true);
        else this.copy(events, true);
        copiedBytes += events.bytes;
      } else this.list(events, idsMax);
      if (this.isDue(events.counters.length)) yield;
    }
  }

  /** Splits the record's events into pages. Without any copies, a page ends only where the actor changes. */
  private *addingPages(): Work<void> {
    const { index, firstCounter, eventCount } = this.record;
    const hasCopies = this.namespaces.some(({ isCopied }) => isCopied);
    const keys: (string | undefined)[] = [];
    let first: number = firstCounter;
    const endPage = (last: number, firstActor: number): void => {
      writePage(this.sink.open(counterKey(KEY_KINDS.record, last)), { index, first, last, firstActor }, keys);
      keys.length = 0;
      first = last + 1;
    };
    for (const [at, batch] of this.batches.entries()) {
      const { baseCounter, count, actor } = batch.stored.header;
      for (let position = 0; hasCopies && position < count; position++) {
        const { key, isCopied } = namespaceAt(batch, position);
        if (keys.push(isCopied ? key : undefined) === PAGE_EVENTS) endPage(baseCounter + position, actor);
        if (position % EVENTS_AT_ONCE === EVENTS_AT_ONCE - 1) yield;
      }
      const last = baseCounter + count - 1;
      const isFinal = last === firstCounter + eventCount - 1;
      if (first <= last && (isFinal || this.batches[at + 1]?.stored.header.actor !== actor)) endPage(last, actor);
    }
  }

  private copy(events: KeyEvents, withNamespaces: boolean): void {
    this.copies.write(events, withNamespaces);
    events.isCopied = true;
  }

  /**
   * Writes a posting with the ids of a key's events. If there are at most `idsMax` and all have copies, queries read
   * the copies. Otherwise they read the log record. Returns the number of events.
   */
  private list(events: KeyEvents, idsMax: number): number {
    const { counters } = events;
    this.writeIds(events, counters.length <= idsMax && counters.every(this.hasCopy) ? FORMS.ids : FORMS.log, false);
    return counters.length;
  }

  private writeIds({ key, second, third, counters }: KeyEvents, form: Form, awaitsCopies: boolean): void {
    const output = this.sink.open(key, second, third);
    writeIdsPosting(output, { index: this.record.index, form, awaitsCopies }, counters, this.actor ?? this.actorOf);
  }

  private readonly hasCopy = (counter: number): boolean => this.namespaceOf(counter).isCopied;

  private namespaceOf(counter: number): KeyEvents {
    const batch = this.batchOf(counter);
    return namespaceAt(batch, counter - batch.stored.header.baseCounter);
  }

  private readonly actorOf = (counter: number): number => this.batchOf(counter).stored.header.actor;

  private batchOf(counter: number): OpenBatch {
    const { lastBatch, batches } = this;
    const position = counter - (lastBatch?.stored.header.baseCounter ?? 0);
    if (lastBatch !== undefined && position >= 0 && position < lastBatch.body.count) return lastBatch;
    const next = firstWhere(batches, ({ stored }) => stored.header.baseCounter > counter);
    this.lastBatch = present(batches[next - 1], 'the event is not in this record');
    return this.lastBatch;
  }

  /** Whether to yield after handling this number of events. */
  private isDue(events: number): boolean {
    this.work += events;
    if (this.work < EVENTS_AT_ONCE) return false;
    this.work = 0;
    return true;
  }
}

function eventsOf(known: Map<string, KeyEvents>, key: string): KeyEvents {
  const events = known.get(key) ?? new KeyEvents(key);
  if (events.counters.length === 0) known.set(key, events);
  return events;
}

function namespaceAt({ body, namespaces }: OpenBatch, position: number): KeyEvents {
  return present(namespaces[body.namespaceIndexOf(position)], 'the batch was not grouped');
}

/** The approximate size of a copy without its namespace, tags and data. */
function attributeBytes(body: BodyReader, position: number): number {
  let bytes = ROW_OVERHEAD_BYTES + (body.typeOf(position)?.length ?? 0) + (body.contentTypeOf(position)?.length ?? 0);
  for (const text of body.columns.metadata?.[position] ?? []) bytes += text.length;
  return bytes;
}

/** {@link attributeBytes}, if that is the same for all events of the batch. */
function commonAttributeBytes(body: BodyReader): number | undefined {
  const { types, contentTypes, metadata } = body.columns;
  return (types?.index ?? contentTypes?.index ?? metadata) === undefined ? attributeBytes(body, 0) : undefined;
}
