import { isDeepStrictEqual } from 'node:util';
import { invalidArgument } from '../../base/index.ts';
import { decodePayload, encodePayload, invalidPayload, STRING_TYPE } from '../../codecs/index.ts';
import {
  accountsFor,
  COMPATIBLE_KEY,
  DEFINED_AS,
  escapeParameter,
  excerpt,
  fitsTemplate,
  hasTagNamed,
  type NewEvent,
  OTHER_TAGS,
  TAG_MARK_KEY,
  tagMarkOf,
  textsFrom,
  unescapeParameter,
  VERSION_KEY,
  withDataVersion,
} from '../../event/index.ts';
import { checkTexts } from '../options/arguments.ts';
import { withDefaultOccurrence } from '../options/default-occurrence.ts';
import { isMetadata, type Metadata, mapOf, withJsonForm } from '../options/metadata.ts';
import { optionsCheck } from '../options/option-check.ts';
import { isJsonValue } from '../options/plain-values.ts';
import {
  isSchema,
  type SchemaInput,
  type SchemaOutput,
  type StandardSchema,
  validate,
  withDateAdvice,
} from '../options/standard-schema.ts';
import type { TagValues } from '../options/tag-types.ts';
import type { EventInput } from '../produce/event-input.ts';
import { contentTypeOf, ORIGIN_KEYS, type Origin } from '../produce/typed-copy.ts';
import type { Event } from '../read/event.ts';
import type { TypedEvent } from './event-types.ts';
import { differsOnlyInGenerated } from './generated-values.ts';
import { NamespaceTemplate, type ParametersOf, parameterValue } from './namespace-template.ts';
import { ReadOriginal, staleTagsOf } from './stale-tags.ts';
import { changesAgain, checksumOf, type StoredData, storedData } from './stored-data.ts';
import { tagOf, tagsOf } from './tag-values.ts';
import { trialTags } from './trial-tags.ts';
import { type VersionOptions, Versions, versionOf } from './versions.ts';

const JSON_TYPE = 'application/json';

/** An event to append, which may be the copy of one that was read. */
type Input = EventInput & Origin;

/** `metadata` is set if the data has another version than the definition. */
type VersionedData = StoredData & { readonly metadata?: Metadata };

/** The schema of a definition. A definition without `data` accepts only undefined. */
export type SchemaOrNone<Schema> = Schema extends StandardSchema ? Schema : StandardSchema<undefined>;

/** Defines one kind of event for {@link defineEvents}. */
export interface EventDefinition<Template extends string = string, Schema = StandardSchema>
  extends VersionOptions<SchemaInput<SchemaOrNone<Schema>>> {
  /**
   * The schema of the current version. Omit it if the event has no data. The log stores the schema's output, so a
   * changed default does not affect old events. If a transform cannot run twice, such as `n => n * 100`, the log stores
   * the input, and the transform runs on each read.
   */
  readonly data?: (Schema extends StandardSchema ? Schema : StandardSchema) | undefined;
  /** The default `type` of new events. Default: the template's literal components, such as `orders.placed`. */
  readonly type?: string | undefined;
  /**
   * Derives the tags of a new event. `migrate()` adds them to stored events. In TypeScript, filters accept only the
   * names that some definition returns, unless one returns {@link TagValues}.
   * @example
   * tags: ({ params, data }) => ({ order: params.id, sku: data.lines.map(({ sku }) => sku) })
   */
  readonly tags?:
    | ((event: {
        readonly params: ParametersOf<Template>;
        readonly data: SchemaOutput<SchemaOrNone<Schema>>;
      }) => TagValues)
    | undefined;
  /**
   * Raise it when `tags` derives other values than before. Events that an earlier release has tagged then count as
   * untagged until they have the new values. A new name needs it only if `tags` returns that name on some branches.
   * Default: 1.
   */
  readonly tagsVersion?: number | undefined;
  /**
   * The entity within which a consumer group delivers these events in order: a prefix of the template, or the name of a
   * tag. Default: the template up to its first parameter.
   */
  readonly orderBy?: string | { readonly tag: string } | undefined;
  /** Metadata keys that a new event must have a value for, its own or from `withMetadata()`. Reads ignore them. */
  readonly requiredMetadata?: readonly string[] | undefined;
}

const checkDefinition = optionsCheck<EventDefinition>({
  data: 'any',
  type: 'string',
  tags: 'function',
  tagsVersion: 'any',
  orderBy: 'any',
  requiredMetadata: 'any',
  version: 'any',
  upcast: 'any',
  compatibleSince: 'any',
});

const NO_DATA: StandardSchema<undefined> = {
  '~standard': {
    version: 1,
    vendor: 'flotilla',
    validate: (value) => (value === undefined ? { value } : { issues: [{ message: 'the event has no data' }] }),
  },
};

/** Encodes and decodes the events of one template. */
export class EventKind {
  readonly template: NamespaceTemplate;
  readonly versions: Versions;
  /**
   * True if the event is defined by a schema alone. Such events get no default type, and their parameters
   * are not escaped.
   */
  readonly isBare: boolean;
  readonly hasOrderBy: boolean;
  /** Undefined if each namespace is its own entity. */
  readonly orderKey: string | { readonly tag: string; readonly namespace: string } | undefined;
  readonly schema: StandardSchema;
  readonly type: string | undefined;
  readonly tags: EventDefinition['tags'];
  readonly tagsVersion: number;
  private readonly requiredMetadata: readonly string[] | undefined;
  private trialNames: readonly string[] | undefined;

  constructor(text: string, given: unknown) {
    const definition = isSchema(given) ? { data: given } : (given as EventDefinition);
    const isPlain = typeof definition === 'object' && definition !== null && !('parse' in definition);
    if (!isPlain || (definition.data !== undefined && !isSchema(definition.data)))
      throw invalidArgument(`${text}: the schema must implement Standard Schema`);
    checkDefinition(definition, text);
    const { data = NO_DATA, type, tags, tagsVersion = 1, orderBy, requiredMetadata }: EventDefinition = definition;
    if (!Number.isSafeInteger(tagsVersion) || tagsVersion < 1)
      throw invalidArgument(`${text}.tagsVersion: must be a positive integer`);
    this.template = new NamespaceTemplate(text);
    this.versions = new Versions(definition as VersionOptions, text);
    this.isBare = isSchema(given);
    this.hasOrderBy = orderBy !== undefined;
    this.orderKey = orderBy === undefined ? this.template.entity : orderKeyOf(orderBy, text);
    this.schema = data;
    this.type = this.isBare ? undefined : (type ?? this.template.dottedName);
    this.tags = tags;
    this.tagsVersion = tagsVersion;
    this.requiredMetadata =
      requiredMetadata === undefined ? undefined : textsFrom(requiredMetadata, `${text}.requiredMetadata`);
  }

  get hasTags(): boolean {
    return this.tags !== undefined;
  }

  /** The names that a trial call of `tags` has returned. The function may have others. */
  get knownTags(): readonly string[] {
    this.trialNames ??= Object.keys(trialTags(this.tags)).sort();
    return this.trialNames;
  }

  /** The names that an event must account for before a selection by `name` may pass it. */
  namesCovering(name: string): readonly string[] {
    const { knownTags } = this;
    // An event that accounts for all known names has been through the function, and so has its rarer tags too.
    return knownTags.length === 0 || knownTags.includes(name) ? [name] : knownTags;
  }

  /** Whether neither the tags of a stored event nor its own mark show that it has been tagged with this name. */
  mayLack({ tags, metadata }: Event, name: string, version = this.tagsVersion): boolean {
    const event = { tags, marks: [metadata.get(TAG_MARK_KEY) ?? []].flat() };
    return (
      !accountsFor(event, name, version) && this.namesCovering(name).some((each) => !accountsFor(event, each, version))
    );
  }

  /** The mark for an event that has all of its derived tags. Undefined if those speak for themselves. */
  markOf(tags: readonly string[] | undefined): string | undefined {
    if (this.tags === undefined) return undefined;
    const { knownTags } = this;
    const absent = knownTags.length === 0 ? [OTHER_TAGS] : knownTags.filter((name) => !hasTagNamed(tags, name));
    return tagMarkOf(this.tagsVersion, absent);
  }

  /** The parameters in a namespace, or undefined if the template does not match. */
  match(namespace: string): Record<string, string> | undefined {
    const params = this.template.match(namespace);
    if (params !== undefined && !this.isBare && namespace.includes('%'))
      for (const name of this.template.parameters) params[name] = unescapeParameter(params[name] ?? '');
    return params;
  }

  /** The path component for a parameter. */
  componentOf(params: unknown, name: string): string {
    const value = parameterValue(params, name);
    const component = escapeParameter(value);
    if (!this.isBare || component === value) return component;
    throw invalidArgument(
      `params.${name}: ${excerpt(value)} needs escaping; for that, define ${this.template.text} as { data: schema }`,
    );
  }

  /** Adds the type, tags and version to `input` itself, so that it is complete even if an untyped client appends it. */
  describe(input: EventInput, field: string): EventInput {
    const metadata = this.versions.stampDraft(input.metadata);
    const derived = this.tags && this.derive(input, this.stored(input, field).output, field).tags;
    const derivedTags = derived && [...new Set(derived)].filter((tag) => !input.tags?.includes(tag));
    const draft = this.complete(input, input, metadata, derivedTags && [...(input.tags ?? []), ...derivedTags]);
    if (derivedTags !== undefined) Object.assign(draft, { derivedTags });
    if (typeof input.data === 'string' && input.contentType === undefined)
      Object.assign(draft, { contentType: STRING_TYPE });
    return Object.assign(draft, { template: this.template.text, dataVersion: this.versions.current });
  }

  /** Like {@link describe} on a copy. Encodes the data after validating it in the form in which readers will see it. */
  encode(input: Input, field: string): EventInput {
    this.requireFilled(input, field);
    const { data, output, metadata } = this.versioned(input, field);
    const derived = this.derive(input, output, field);
    const stale = staleTagsOf(input, this, derived, field);
    const kept = input.tags?.filter((tag) => !stale.includes(tag));
    const tags = this.tags === undefined ? kept : [...(kept ?? []), ...derived.tags];
    const event = this.complete(Object.assign({}, input), input, metadata ?? this.versions.stamp(input.metadata), tags);
    this.requireOrderTag(event.tags, derived.values, field);
    return Object.assign(event, { data, contentType: data && storedTypeOf(input), [DEFINED_AS]: this.template.text });
  }

  requireMetadata({ metadata }: EventInput, defaults: Metadata | undefined, field: string): void {
    if (this.requiredMetadata === undefined) return;
    const own = isMetadata(metadata) ? mapOf(metadata) : undefined;
    const missing = this.requiredMetadata.find((key) => !(own?.get(key) ?? defaults?.get(key)));
    if (missing !== undefined)
      throw invalidArgument(
        `${field}.metadata: ${this.template.text} requires ${excerpt(missing)}; set it, or use withMetadata()`,
      );
  }

  /** Throws if the data is invalid. `stored` is the metadata of the event, which decodes it on every access. */
  decode(event: Event, params: Record<string, string>, stored: Metadata): TypedEvent {
    // A program that passes the metadata on to another event must not pass on the mark.
    const metadata = stored.has(TAG_MARK_KEY) ? (withMark(stored, undefined) as Metadata) : stored;
    const { id, namespace, type, tags, parentId, timestamp, deliverAt } = event;
    const { input, output: data } = this.dataOf(receivedValueOf(event), metadata);
    const typed = {
      id,
      template: this.template.text,
      params,
      namespace,
      data,
      dataVersion: this.versions.current,
      type,
      tags,
      parentId,
      timestamp,
      metadata: this.versions.upgradeMetadata(metadata),
    };
    if (this.tags !== undefined) ReadOriginal.add(params, { namespace, data, tags });
    const contentType = contentTypeOfCopy(data, event.contentType);
    if (contentType !== undefined) Object.assign(typed, { contentType });
    if (metadata.size > 0 && metadata.size > Number(metadata.has(VERSION_KEY)) + Number(metadata.has(COMPATIBLE_KEY)))
      Object.assign(typed, { hasMetadata: true });
    if (changesAgain(this.schema, input, data, storedTypeOf({ contentType })))
      Object.assign(typed, { isTransformed: true });
    const whole = deliverAt === undefined ? typed : { deliverAt, ...typed };
    const occurredMs = event.givenOccurrenceMs(metadata);
    if (occurredMs === undefined) return withDefaultOccurrence(whole);
    return Object.assign(whole, { occurredAt: new Date(occurredMs) });
  }

  /** Like {@link decode}, for the data alone. */
  dataIn(event: Event, metadata: Metadata): unknown {
    return this.dataOf(receivedValueOf(event), metadata).output;
  }

  /** What the definition derives from data that fails its schema. Throws if the `tags` function fails too. */
  unvalidatedTagValuesOf(event: Event): TagValues {
    let data: unknown;
    try {
      data = this.versions.upgrade(storedValueOf(event), event.metadata, (input) => input);
    } catch {
      // The function may need only the parameters.
    }
    return this.tagValuesOf(event.namespace, data);
  }

  /** The names that the definition derives for an event, also those without a value. Undefined if it is invalid. */
  tagNamesOf(event: NewEvent): string[] | undefined {
    return this.ifValid(event, (data) => Object.keys(this.tagValuesOf(event.namespace, data)));
  }

  /** Undefined if the event is invalid. */
  derivedTagsOf(event: NewEvent): string[] | undefined {
    return this.ifValid(event, (data) => tagsOf(this.tagValuesOf(event.namespace, data), 'tags'));
  }

  /** A checksum of the data that readers get. Undefined if the event is invalid. */
  checksumOf(event: NewEvent): number | undefined {
    return this.ifValid(event, checksumOf);
  }

  /** Includes the types that an event had before its definition named one. */
  isDefaultType(type: string | undefined): boolean {
    return [undefined, this.type, this.template.dottedName].includes(type);
  }

  /** Whether the same type and data were passed for `sent`, which encodes `input`, and for a stored event. */
  async hasSameContent(
    input: EventInput,
    sent: NewEvent,
    { type, data, contentType, metadata }: Event,
  ): Promise<boolean> {
    if (sent.type !== type && !(this.isDefaultType(sent.type) && this.isDefaultType(type))) return false;
    const isSame = (stored: unknown): boolean => this.ifValid(sent, (own) => isDeepStrictEqual(own, stored)) === true;
    // A retry passes either the old arguments or their equivalent in the new version.
    if ([sent.metadata, metadata].some((each) => this.ifValid({ data, contentType, metadata: each }, isSame)))
      return true;
    const readable = this.ifValid({ data, contentType, metadata }, () => true);
    if (!readable || versionOf(metadata) !== versionOf(sent.metadata ?? new Map())) return false;
    const values = { passed: input.data, sent: storedValueOf(sent), stored: storedValueOf({ data, contentType }) };
    return await differsOnlyInGenerated(values, () => {
      const again = this.versioned(input, 'event').data;
      return again && decodePayload(again, storedTypeOf(input));
    });
  }

  tagValuesOf(namespace: string, data: unknown): TagValues {
    return this.tags === undefined ? {} : this.tags({ params: this.match(namespace) ?? {}, data });
  }

  private ifValid<Result>(
    event: Pick<NewEvent, 'data' | 'contentType' | 'metadata'>,
    use: (data: unknown) => Result,
  ): Result | undefined {
    try {
      return use(this.dataOf(storedValueOf(event), event.metadata ?? new Map()).output);
    } catch {
      // An untyped client can append data that the definition does not accept.
      return undefined;
    }
  }

  /** Whether the definition names a tag, but gives it no value for this event. */
  omitsTag(name: string, event: Event): boolean {
    const values = this.ifValid(event, (data) => this.tagValuesOf(event.namespace, data));
    return values !== undefined && name in values && [values[name] ?? []].flat().length === 0;
  }

  /** A draft or an event that was read is exempt, because its parameters can have any value. */
  private requireFilled({ namespace, template, timestamp }: Input, field: string): void {
    if (template !== undefined || timestamp !== undefined || !namespace.includes('{')) return;
    const params = this.template.match(namespace);
    const unfilled = this.template.parameters.find((name) => params?.[name] === `{${name}}`);
    if (unfilled !== undefined)
      throw invalidArgument(
        `${field}.namespace: {${unfilled}} is not filled in; call event('${this.template.text}', params, data)`,
      );
  }

  /** A name that the definition returns without a value is optional. */
  private requireOrderTag(tags: readonly string[] | undefined, values: TagValues, field: string): void {
    if (typeof this.orderKey !== 'object') return;
    const { tag: prefix, namespace: template } = this.orderKey;
    const name = prefix.slice(0, -1);
    const count = tags?.filter((tag) => tag.startsWith(prefix)).length ?? 0;
    if (count === 1 || (count === 0 && name in values)) return;
    throw invalidArgument(
      `${field}.tags: ${template} is ordered by the tag "${name}", but the event has ${count || 'none'}; ` +
        (count === 0
          ? `derive exactly one, or { ${name}: undefined } if the event belongs to no such entity`
          : 'give it exactly one, and another name to the others'),
    );
  }

  private dataOf(stored: unknown, metadata: Metadata): { input: unknown; output: unknown } {
    return this.versions.upgrade(stored, metadata, (input) => ({ input, output: validate(this.schema, input) }));
  }

  /** Data has the current version, unless a draft or the JSON of a typed event declares another one. */
  private versioned(input: Input, field: string): VersionedData {
    const { metadata = {} } = input;
    if (!isMetadata(metadata)) return this.stored(input, field);
    const declared = this.declaredVersionOf(input);
    const version = declared ?? this.suggestedVersionOf(input, metadata);
    if (version === undefined || version === this.versions.current) return this.stored(input, field);
    const asGiven = (): VersionedData =>
      this.storedAsGiven(input, withDataVersion(mapOf(metadata), version, field) ?? new Map(), field);
    if (declared !== undefined) return asGiven();
    const current = unlessInvalid(() => this.stored(input, field));
    const other = unlessInvalid(asGiven);
    if (current === undefined) return (VERSION_KEY in metadata ? other : undefined) ?? this.stored(input, field);
    const isNewer = Number(version) > this.versions.current;
    if (isNewer ? input.data !== undefined : other && !isDeepStrictEqual(other.output, current.output))
      throw invalidArgument(
        `${field}: may be new data of version ${this.versions.current}, or a draft of version ${version}; create new ` +
          `events with event(), and add { template: "${this.template.text}", dataVersion: ${version} } to such a draft`,
      );
    return current;
  }

  private declaredVersionOf({ namespace, template, timestamp, dataVersion }: Input): unknown {
    const { current } = this.versions;
    if (timestamp instanceof Date) return current;
    if (template !== undefined) return fitsTemplate(namespace, template) ? (dataVersion ?? current) : current;
    // Up to 0.7.0, this marked the JSON of a draft of version 1, and outboxes may still hold such rows.
    return timestamp === null ? 1 : undefined;
  }

  /** An input with the default type may be a draft that was stored field by field. Drafts never have a Map. */
  private suggestedVersionOf({ type }: Input, metadata: NonNullable<Input['metadata']>): number | undefined {
    return type === undefined || type !== this.type || metadata instanceof Map ? undefined : versionOf(mapOf(metadata));
  }

  /** Encodes the data of another version unchanged, after checking that this definition can read it. */
  private storedAsGiven(input: EventInput, metadata: Metadata, field: string): VersionedData {
    if (this.versions.isTooNew(metadata))
      throw invalidArgument(
        `${field}: it has version ${versionOf(metadata)}, and this program knows up to ${this.versions.current}; ` +
          'append it with the untyped client',
      );
    try {
      const contentType = storedTypeOf(input);
      const data = input.data === undefined ? undefined : encodePayload(input.data, contentType);
      const stored = data && decodePayload(data, contentType);
      return { data, metadata, output: this.dataOf(stored, metadata).output };
    } catch (error) {
      throw invalidPayload(`${field}.data`, error);
    }
  }

  private stored(input: EventInput, field: string): StoredData {
    try {
      return storedData(this.schema, input.data, storedTypeOf(input));
    } catch (error) {
      throw invalidPayload(`${field}.data`, withDateAdvice(error));
    }
  }

  private derive(input: EventInput, data: unknown, field: string): { values: TagValues; tags: string[] } {
    if (input.tags !== undefined) checkTexts(input.tags, `${field}.tags`);
    const values = this.tagValuesOf(input.namespace, data);
    return { values, tags: tagsOf(values, `${this.template.text}.tags`) };
  }

  /** Modifies `event`, which is `input` or a copy of its own properties. */
  private complete(
    event: { -readonly [Key in keyof EventInput]: EventInput[Key] },
    input: EventInput,
    metadata: EventInput['metadata'],
    allTags: string[] | undefined,
  ): EventInput {
    const type = input.type ?? this.type;
    const tags = allTags ? [...new Set(allTags)] : input.tags;
    if (type) event.type = type;
    const marked = withMark(metadata, this.markOf(tags));
    if (marked !== undefined) event.metadata = marked;
    if (tags) event.tags = tags;
    for (const key of ORIGIN_KEYS) if (key in event) Reflect.set(event, key, undefined);
    return event;
  }
}

/** Replaces any mark that was copied from another event. The result is a Map only if the argument is one. */
function withMark(metadata: EventInput['metadata'], mark: string | undefined): EventInput['metadata'] {
  if (metadata === undefined) return mark === undefined ? undefined : { [TAG_MARK_KEY]: mark };
  // Metadata of any other type is passed through for the append to reject.
  if (!isMetadata(metadata) || mapOf(metadata).get(TAG_MARK_KEY) === mark) return metadata;
  const marked = new Map(mapOf(metadata));
  if (mark === undefined) marked.delete(TAG_MARK_KEY);
  else marked.set(TAG_MARK_KEY, mark);
  return metadata instanceof Map ? withJsonForm(marked) : Object.fromEntries(marked);
}

function unlessInvalid(encode: () => VersionedData): VersionedData | undefined {
  try {
    return encode();
  } catch {
    return undefined;
  }
}

function storedValueOf({ data, contentType }: Pick<NewEvent, 'data' | 'contentType'>): unknown {
  return data.byteLength === 0 && contentType === undefined ? undefined : decodePayload(data, contentType ?? JSON_TYPE);
}

/** Like {@link storedValueOf}, but parses JSON directly from the received message. */
function receivedValueOf(event: Event): unknown {
  if (event.contentType !== JSON_TYPE) return storedValueOf(event);
  try {
    const text = event.text();
    // The replacement character may stand for invalid bytes, which the strict decoder rejects.
    if (!text.includes('\uFFFD')) return JSON.parse(text);
  } catch {
    // The strict decoder accepts a byte order mark, and describes any other problem.
  }
  return storedValueOf(event);
}

function storedTypeOf(input: Omit<Input, 'namespace'>): string {
  const contentType = contentTypeOf(input) ?? JSON_TYPE;
  return contentType === STRING_TYPE ? JSON_TYPE : contentType;
}

/** The content type with which decoded data can be appended again, or undefined if the default will do. */
function contentTypeOfCopy(data: unknown, stored: string | undefined): string | undefined {
  if (typeof data === 'string') return STRING_TYPE;
  if (stored === undefined || stored === JSON_TYPE || isJsonValue(data)) return undefined;
  // A schema or an upcast may have turned text or bytes into a value that their content type cannot encode.
  const isBytes = data instanceof Uint8Array;
  if (/msgpack/i.test(stored)) return isBytes ? 'application/octet-stream' : stored;
  return isBytes && !/^text\/|json/i.test(stored) ? stored : undefined;
}

function orderKeyOf(orderBy: NonNullable<EventDefinition['orderBy']>, template: string): EventKind['orderKey'] {
  if (typeof orderBy === 'string' && orderBy !== '' && `${template}/`.startsWith(`${orderBy}/`)) return orderBy;
  if (typeof orderBy === 'object' && typeof orderBy?.tag === 'string')
    return { tag: tagOf(orderBy.tag.replace(/:$/, ''), ''), namespace: template };
  throw invalidArgument(`${template}.orderBy: must be a prefix of the template, or { tag: NAME }`);
}
