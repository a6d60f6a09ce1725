import { invalidArgument, messageOf } from '../../base/index.js';
import { excerpt, type NewEvent, parseEventId } from '../../event/index.js';
import { isJsonType } from '../batch/payload.js';
import { bytesOfBase64, bytesOfText, type EventJson, parseRecord } from './event-json.js';
import { valueText } from './json-keys.js';

/**
 * CloudEvents 1.0 (https://github.com/cloudevents/spec), in their JSON format and in the binary mode of HTTP.
 *
 * `subject` is the namespace, or `source` where there is none; `type`, `datacontenttype` and the data are the event's
 * own. Metadata has the rest: extensions by their names, and these by the names of their headers, because many programs
 * have an `id` or a `source` in metadata that mean something else.
 */
const KEPT: ReadonlySet<string> = new Set(['id', 'source', 'time', 'dataschema']);
const HEADER_PREFIX = 'ce-';

const ATTRIBUTE = /^[a-z0-9]+$/;
const OWN_ATTRIBUTES = ['specversion', 'id', 'source', 'type', 'subject', 'time', 'datacontenttype', 'dataschema'];
/** Extensions of ours: an event's id in its stream, and that of the event which caused it. */
const EXTENSIONS = ['flotillaid', 'parentid'];
const RESERVED: ReadonlySet<string> = new Set([...OWN_ATTRIBUTES, ...EXTENSIONS, 'data']);
const TIME = /^\d{4}-\d\d-\d\d[Tt]\d\d:\d\d:\d\d(\.\d+)?([Zz]|[+-]\d\d:\d\d)$/;

/** Reads a CloudEvent in the JSON format. Throws INVALID_ARGUMENT, which names `field` and the attribute. */
export function newEventFromCloudEvent(text: string, field: string): NewEvent {
  const { data, data_base64: base64, ...others } = Object.fromEntries(parseRecord(text, field));
  const attributes = new Map<string, string>();
  for (const [name, value] of Object.entries(others)) {
    if (value === null) continue;
    if (typeof value === 'object') throw invalidArgument(`${field}.${excerpt(name)}: must be text, not an object`);
    attributes.set(name, String(value));
  }
  const contentType = attributes.get('datacontenttype') ?? 'application/json';
  const event = (bytes: Uint8Array): NewEvent => eventOf(attributes, bytes, (name) => `${field}.${name}`);
  const written = valueText(text, 'data');
  if (base64 !== undefined && base64 !== null) {
    if (written !== undefined) throw invalidArgument(`${field}: specify either data or data_base64, not both`);
    if (typeof base64 !== 'string') throw invalidArgument(`${field}.data_base64: must be a string`);
    return event(bytesOfBase64(base64, `${field}.data_base64`));
  }
  if (written === undefined) return event(new Uint8Array());
  attributes.set('datacontenttype', contentType);
  // As it was written: numbers keep all their digits.
  if (isJsonType(contentType)) return event(bytesOfText(written, `${field}.data`));
  if (typeof data === 'string') return event(bytesOfText(data, `${field}.data`));
  throw invalidArgument(`${field}.data: must be a string, because datacontenttype is not JSON`);
}

type Headers = Readonly<Record<string, string | readonly string[] | undefined>>;

/** Whether an HTTP message is a CloudEvent in binary mode: its headers are the attributes, its body is the data. */
export function isCloudEvent(headers: Headers): boolean {
  return headers[`${HEADER_PREFIX}specversion`] !== undefined;
}

/** Throws INVALID_ARGUMENT, which names the header. */
export function newEventFromHeaders(headers: Headers, data: Uint8Array): NewEvent {
  const attributes = new Map<string, string>();
  for (const [name, value] of Object.entries(headers))
    if (name.startsWith(HEADER_PREFIX)) attributes.set(name.slice(HEADER_PREFIX.length), headerText(name, value));
  const contentType = headers['content-type'];
  if (contentType !== undefined) attributes.set('datacontenttype', headerText('content-type', contentType));
  return eventOf(attributes, data, (name) => HEADER_PREFIX + name);
}

function headerText(name: string, value: Headers[string]): string {
  const text = String(value);
  if (/[^ -~]/.test(text))
    throw invalidArgument(`${name}: percent-encode non-ASCII characters as UTF-8, such as %C3%A9`);
  try {
    return decodeURIComponent(text);
  } catch (cause) {
    throw invalidArgument(`${name}: ${messageOf(cause)}; a percent sign is written as %25`, { cause });
  }
}

/** `place` says where an attribute stands. */
function eventOf(
  attributes: ReadonlyMap<string, string>,
  data: Uint8Array,
  place: (attribute: string) => string,
): NewEvent {
  const of = (name: string): string => {
    const value = attributes.get(name);
    if (value === undefined || value === '') throw invalidArgument(`${place(name)}: is required in a CloudEvent`);
    return value;
  };
  if (of('specversion') !== '1.0') throw invalidArgument(`${place('specversion')}: only 1.0 is supported`);
  const time = attributes.get('time');
  if (time !== undefined && !TIME.test(time))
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
  const parentId = attributes.get('parentid');
  return {
    namespace: attributes.get('subject') ?? of('source'),
    type: of('type'),
    contentType: attributes.get('datacontenttype'),
    parentId: parentId === undefined ? undefined : parseEventId(parentId, place('parentid')),
    metadata,
    data,
  };
}

/** The source of a stream's events; no other stream has it. */
export function cloudEventSource(incarnation: string): string {
  return `urn:flotilla:${incarnation}`;
}

/**
 * A CloudEvent in the JSON format. One that came as a CloudEvent has the id, source and time that it came with; others
 * have the event's own, and this source.
 */
export function cloudEventToJson(event: EventJson, source: string): string {
  const { id, parentId, namespace, timestamp, type = 'event', contentType, metadata = {}, data, dataBase64 } = event;
  const extensions = Object.entries(metadata).filter(([name]) => ATTRIBUTE.test(name) && !RESERVED.has(name));
  const kept = [...KEPT].flatMap((name) => {
    const value = metadata[HEADER_PREFIX + name];
    return value === undefined ? [] : [[name, value] as const];
  });
  const attributes = {
    ...Object.fromEntries(extensions),
    ...{ specversion: '1.0', id, source, type, subject: namespace, time: timestamp },
    ...Object.fromEntries(kept),
    flotillaid: id,
    ...(parentId !== undefined && { parentid: parentId }),
    ...(contentType !== undefined && { datacontenttype: contentType }),
    ...(dataBase64 !== undefined && { data_base64: dataBase64 }),
  };
  if (data === undefined) return JSON.stringify(attributes);
  // Without a content type a CloudEvent's data is JSON.
  if (!isJsonType(contentType ?? 'application/json')) return JSON.stringify({ ...attributes, data });
  // As it was written: numbers keep all their digits.
  if (isJson(data)) return `${JSON.stringify(attributes).slice(0, -1)},"data":${data}}`;
  if (contentType === undefined) return JSON.stringify({ ...attributes, datacontenttype: 'text/plain', data });
  return JSON.stringify({ ...attributes, data_base64: Buffer.from(data, 'utf8').toString('base64') });
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}
