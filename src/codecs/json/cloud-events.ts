import { invalidArgument } from '../../base/index.ts';
import {
  CLOUD_EVENT_TIME_KEY,
  cloudEventTimeMs,
  excerpt,
  isVersionText,
  type NewEvent,
  parseEventId,
  RFC_3339,
  type Schedule,
  VERSION_KEY,
} from '../../event/index.ts';
import { isJsonType } from '../batch/payload.ts';
import { hasAmbiguousComma, tagsFromAttribute, tagsToAttribute, withProtectedCommas } from './cloud-event-tags.ts';
import { bytesOfBase64, bytesOfText, type EventJson } from './event-json.ts';
import { decodeHeader, decodePercent, unquote } from './header-text.ts';
import { valueText } from './json-keys.ts';
import { JsonOutline } from './json-outline.ts';
import { isJsonText } from './json-value.ts';
import { scheduleFrom } from './time-input.ts';

/**
 * Maps events to and from CloudEvents 1.0 (https://github.com/cloudevents/spec), in the JSON format and the HTTP binary
 * mode.
 *
 * `subject` becomes the namespace, with `source` as a fallback. `type`, `datacontenttype` and the data map to the
 * event's fields. The rest goes into metadata: extensions under their own names, and the attributes below with the
 * prefix `ce-`, because many applications already use `id` or `source` in metadata for something else.
 */
const KEPT: ReadonlySet<string> = new Set(['id', 'source', 'time', 'dataschema']);
const HEADER_PREFIX = 'ce-';

const ATTRIBUTE = /^[a-z0-9]+$/;
const OWN_ATTRIBUTES = ['specversion', 'id', 'source', 'type', 'subject', 'time', 'datacontenttype', 'dataschema'];
/**
 * Flotilla's extensions: the event's id in its stream, the id of its parent event, its tags, the version of its data,
 * and a JSON object of the metadata that no other attribute can hold.
 */
const EXTENSIONS = ['flotillaid', 'parentid', 'flotillatags', 'flotillaversion', 'flotillametadata'];
const RESERVED: ReadonlySet<string> = new Set([...OWN_ATTRIBUTES, ...EXTENSIONS, 'data']);

/**
 * The metadata key that records how a CloudEvent was written, if the stored event does not imply it. Its value is a
 * space-separated list of {@link Trait}s. See docs/internals/formats.md.
 */
const FORM_KEY = 'ce-form';

type Trait = 'subject' | 'implied-json' | 'data' | 'base64' | 'short-parent' | `json:${string}`;

/** Reads a CloudEvent in the JSON format. Throws INVALID_ARGUMENT, which names `field` and the attribute. */
export function newEventFromCloudEvent(text: string, field: string): NewEvent {
  const outline = new JsonOutline(text, 'data');
  const { data, data_base64: base64 = null, ...others } = Object.fromEntries(outline.parseRecord(field));
  const attributes = new Map<string, string>();
  const form: Trait[] = [];
  for (const [name, value] of Object.entries(others)) {
    if (value === null) continue;
    attributes.set(name, attributeText(value, name, field));
    if (typeof value !== 'string' && (name === 'flotillaversion' || !RESERVED.has(name))) form.push(`json:${name}`);
  }
  const event = (bytes: Uint8Array, member?: Member): NewEvent => {
    const usual = usualMember(attributes.get('datacontenttype'), bytes.length === 0);
    if (member !== undefined && member !== usual) form.push(member);
    return eventOf(attributes, bytes, form, (name) => `${field}.${name}`);
  };
  if (base64 !== null) {
    if ((data ?? null) !== null) throw invalidArgument(`${field}: specify either data or data_base64, not both`);
    if (typeof base64 !== 'string') throw invalidArgument(`${field}.data_base64: must be a string`);
    return event(bytesOfBase64(base64, `${field}.data_base64`), 'base64');
  }
  const written = outline.unparsed ?? valueText(text, 'data');
  if (written === undefined) return event(new Uint8Array());
  if (!attributes.has('datacontenttype')) form.push('implied-json');
  const contentType = attributes.getOrInsert('datacontenttype', 'application/json');
  // The original text keeps all digits of its numbers.
  if (isJsonType(contentType)) return event(bytesOfText(written, `${field}.data`));
  if (typeof data === 'string') return event(bytesOfText(data, `${field}.data`), 'data');
  if (data === null) return event(new Uint8Array());
  throw invalidArgument(`${field}.data: must be a string, because datacontenttype is not JSON`);
}

function attributeText(value: unknown, name: string, field: string): string {
  if (typeof value === 'object')
    throw invalidArgument(`${field}.${excerpt(name)}: must be a string, a number or a boolean`);
  if (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER)
    throw invalidArgument(`${field}.${excerpt(name)}: the number is too large to keep exactly; send it as a string`);
  return String(value);
}

/** Whether the JSON format carries the data in `data` or in `data_base64`. */
type Member = 'data' | 'base64';

function usualMember(contentType: string | undefined, isEmpty: boolean): Member | undefined {
  if (isEmpty) return undefined;
  if (contentType === undefined) return 'base64';
  return isJsonType(contentType) || /^text\/|[/+](?:xml|yaml)\b|charset=/i.test(contentType) ? 'data' : 'base64';
}

type Headers = Readonly<Record<string, string | readonly string[] | undefined>>;

/**
 * Whether an HTTP message is a CloudEvent in binary mode: its headers are the attributes, its body is the data. The
 * content type decides first, because the other modes may repeat attributes in headers.
 */
export function isCloudEvent(headers: Headers): boolean {
  if (/^application\/cloudevents/i.test(String(headers['content-type']))) return false;
  return OWN_ATTRIBUTES.some((name) => headers[HEADER_PREFIX + name] !== undefined);
}

/** Throws INVALID_ARGUMENT, which names the header. */
export function newEventFromHeaders(headers: Headers, data: Uint8Array): NewEvent {
  const attributes = new Map<string, string>();
  for (const [name, value] of Object.entries(headers)) {
    if (!name.startsWith(HEADER_PREFIX)) continue;
    const text = unquote(decodeHeader(String(value)));
    const encoded = name === 'ce-flotillatags' ? withProtectedCommas(text) : text;
    attributes.set(name.slice(HEADER_PREFIX.length), decodePercent(encoded, name));
  }
  if (attributes.has('data')) throw invalidArgument('ce-data: in binary mode, send the data as the body');
  if (headers['content-type'] !== undefined) {
    const contentType = decodeHeader(String(headers['content-type']));
    if (!contentType.startsWith(attributes.get('datacontenttype') ?? ''))
      throw invalidArgument('ce-datacontenttype: contradicts content-type; in binary mode, send only content-type');
    attributes.set('datacontenttype', contentType);
  }
  return eventOf(attributes, data, [], (name) => HEADER_PREFIX + name);
}

/** A warning if the headers are valid, but their sender may have meant something else. */
export function cloudEventWarning(headers: Headers): string | undefined {
  const tags = headers['ce-flotillatags'];
  if (typeof tags !== 'string' || !hasAmbiguousComma(tags) || !isCloudEvent(headers)) return undefined;
  return 'ce-flotillatags: %2C is read as a separator; write a plain comma between tags, and %252C within a tag';
}

/** Builds an event from CloudEvent attributes. `place` returns an attribute's name for error messages. */
function eventOf(
  attributes: ReadonlyMap<string, string>,
  data: Uint8Array,
  form: Trait[],
  place: (attribute: string) => string,
): NewEvent {
  const of = (name: string): string => {
    const value = attributes.get(name);
    if (value === undefined || value === '') throw invalidArgument(`${place(name)}: is required in a CloudEvent`);
    return value;
  };
  if (of('specversion') !== '1.0') throw invalidArgument(`${place('specversion')}: only 1.0 is supported`);
  const time = attributes.get('time');
  if (time !== undefined && !RFC_3339.test(time))
    throw invalidArgument(`${place('time')}: must be an RFC 3339 time, such as 2026-01-31T12:00:00Z`);
  const metadata = new Map([
    ['ce-id', of('id')],
    ['ce-source', of('source')],
  ]);
  for (const [name, value] of attributes) {
    if (!ATTRIBUTE.test(name))
      throw invalidArgument(`${place(excerpt(name))}: an attribute name may contain only a-z and 0-9`);
    if (KEPT.has(name)) metadata.set(HEADER_PREFIX + name, value);
    else if (!RESERVED.has(name)) metadata.set(name, value);
  }
  const version = attributes.get('flotillaversion');
  if (version !== undefined) {
    if (!isVersionText(version)) throw invalidArgument(`${place('flotillaversion')}: must be a positive integer`);
    metadata.set(VERSION_KEY, version);
  }
  addOtherMetadata(metadata, attributes.get('flotillametadata'), place('flotillametadata'));
  const parentId = attributes.get('parentid');
  if (parentId?.includes('.')) form.push('short-parent');
  if (attributes.get('subject') === of('source')) form.push('subject');
  if (form.length > 0) metadata.set(FORM_KEY, form.join(' '));
  return {
    namespace: attributes.get('subject') ?? of('source'),
    type: of('type'),
    contentType: attributes.get('datacontenttype'),
    parentId: parentId === undefined ? undefined : parseEventId(parentId, place('parentid')),
    metadata,
    data,
    ...tagsFromAttribute(attributes.get('flotillatags'), place('flotillatags')),
    ...scheduleOf(attributes, place),
  };
}

function addOtherMetadata(metadata: Map<string, string>, json: string | undefined, field: string): void {
  if (json === undefined) return;
  for (const [key, value] of new JsonOutline(json).parseRecord(field)) {
    if (typeof value !== 'string') throw invalidArgument(`${field}: the value of ${excerpt(key)} must be a string`);
    if (key === FORM_KEY || (metadata.get(key) ?? value) !== value)
      throw invalidArgument(`${field}: ${excerpt(key)} is set by other attributes; remove it`);
    metadata.set(key, value);
  }
}

/** The extensions that hold an event's metadata, apart from the keys that stand for standard attributes. */
function extensionsOf(metadata: Readonly<Record<string, string>>, has: (trait: Trait) => boolean): object {
  const extensions: [string, unknown][] = [];
  const others: [string, string][] = [];
  const add = (name: string, text: string) => extensions.push([name, has(`json:${name}`) ? scalarOf(text) : text]);
  for (const [key, text] of Object.entries(metadata)) {
    if (key === FORM_KEY || (key.startsWith(HEADER_PREFIX) && KEPT.has(key.slice(HEADER_PREFIX.length)))) continue;
    if (key === VERSION_KEY && isVersionText(text)) add('flotillaversion', text);
    else if (ATTRIBUTE.test(key) && !RESERVED.has(key)) add(key, text);
    else others.push([key, text]);
  }
  if (others.length > 0) add('flotillametadata', headerSafeJson(Object.fromEntries(others)));
  return Object.fromEntries(extensions);
}

/** JSON in ASCII and without `%`, because some SDKs copy attributes into headers without encoding them. */
function headerSafeJson(value: object): string {
  return JSON.stringify(value).replace(/[^ -~]|%/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** These extensions also stay in the metadata, so that readers get them back as they were written. */
function scheduleOf(attributes: ReadonlyMap<string, string>, place: (attribute: string) => string): Schedule {
  const time = attributes.get('flotilladeliverat');
  const delay = attributes.get('flotilladelayms');
  if (time === undefined && delay === undefined) return {};
  return scheduleFrom(
    time,
    delay && scalarOf(delay),
    place(time === undefined ? 'flotilladelayms' : 'flotilladeliverat'),
  );
}

/** The CloudEvents `source` of a stream, which is unique to it. */
export function cloudEventSource(incarnation: string): string {
  return `urn:flotilla:${incarnation}`;
}

/**
 * Writes a CloudEvent in the JSON format. An event that arrived as a CloudEvent is returned unchanged, plus
 * `flotillaid`. Any other event uses its own id and time, and the given source.
 */
export function cloudEventToJson(event: EventJson, source: string): string {
  const { id, parentId, namespace, timestamp, type = 'event', contentType, metadata = {} } = event;
  const wasCloudEvent = metadata['ce-id'] !== undefined && metadata['ce-source'] !== undefined;
  const form = new Set(metadata[FORM_KEY]?.split(' '));
  const has = (trait: Trait): boolean => form.has(trait);
  const attributes = {
    ...extensionsOf(metadata, has),
    specversion: '1.0',
    id: metadata['ce-id'] ?? id,
    source: metadata['ce-source'] ?? source,
    type,
    subject: namespace === metadata['ce-source'] && !has('subject') ? undefined : namespace,
    time: givenTimeOf(event) ?? (wasCloudEvent ? undefined : timestamp),
    dataschema: metadata['ce-dataschema'],
    flotillaid: id,
    flotillatags: event.tags && tagsToAttribute(event.tags),
    parentid: parentId !== undefined && has('short-parent') ? shortId(parentId) : parentId,
    datacontenttype: has('implied-json') && contentType === 'application/json' ? undefined : contentType,
  };
  const isEmpty = event.data === undefined && event.dataBase64 === undefined;
  const usual = wasCloudEvent || isEmpty ? usualMember(contentType, isEmpty) : 'data';
  const member = (['data', 'base64'] as const).find(has) ?? usual;
  return member === undefined ? JSON.stringify(attributes) : withData(attributes, event, member);
}

/** Keeps the spelling of a CloudEvent's time, unless a copy of the event was given another one. */
function givenTimeOf({ occurredAt, metadata }: EventJson): string | undefined {
  const written = metadata?.[CLOUD_EVENT_TIME_KEY];
  return occurredAt === undefined || Date.parse(occurredAt) === cloudEventTimeMs(written) ? written : occurredAt;
}

/** Falls back to `data_base64` if `data` cannot represent the bytes. */
function withData(attributes: object, { contentType, data = '', dataBase64 }: EventJson, member: Member): string {
  if (member === 'data' && dataBase64 === undefined) {
    // Without a content type, the data of a CloudEvent is JSON.
    if (!isJsonType(contentType ?? 'application/json')) return JSON.stringify({ ...attributes, data });
    // The original text keeps all digits of its numbers.
    if (isJsonText(data)) return `${JSON.stringify(attributes).slice(0, -1)},"data":${data}}`;
    if (contentType === undefined) return JSON.stringify({ ...attributes, datacontenttype: 'text/plain', data });
  }
  return JSON.stringify({ ...attributes, data_base64: dataBase64 ?? Buffer.from(data, 'utf8').toString('base64') });
}

/** Any producer can write metadata, so the text may be neither a number nor a boolean. */
function scalarOf(text: string): string | number | boolean {
  if (text === 'true' || text === 'false') return text === 'true';
  return Number.isFinite(Number(text)) && String(Number(text)) === text ? Number(text) : text;
}

function shortId(id: string): string {
  const { counter, actor } = parseEventId(id, 'parentid');
  return `${counter}.${actor}`;
}
