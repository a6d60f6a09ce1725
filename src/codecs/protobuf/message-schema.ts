import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import { assert, LIMITS, present } from '../../base/index.js';

/** The properties of a field that `scanMessage` needs. */
export interface FieldSchema {
  readonly name: string;
  readonly wireType: WireType;
  /** Whether it is a 64-bit varint that is decoded to a JavaScript number, which holds only 53 bits. */
  readonly wide: boolean;
  readonly signed: boolean;
  /** Whether values above 2^53 - 1 are clamped to it, which means unlimited. */
  readonly saturates: boolean;
  /** The limit on its occurrences anywhere in one request. If undefined, only the total field limit applies. */
  readonly max: RepeatedMax | undefined;
  readonly message: MessageSchema | undefined;
}

export interface MessageSchema {
  readonly name: string;
  /** Indexed by field number. The numbers are small. */
  readonly fields: (FieldSchema | undefined)[];
}

export interface RepeatedMax {
  readonly count: number;
  readonly refusal: string;
}

/** The limits per batch. Other repeated fields are limited only by the total number of fields in a message. */
const EVENTS: RepeatedMax = {
  count: LIMITS.eventsPerBatch,
  refusal: `events: exceeds the limit of ${LIMITS.eventsPerBatch} events per batch`,
};
const METADATA: RepeatedMax = {
  count: LIMITS.metadataPairsPerBatch,
  refusal: `events: exceeds the limit of ${LIMITS.metadataPairsPerBatch} metadata pairs per batch`,
};
const REPEATED_MAX: Readonly<Record<string, RepeatedMax>> = {
  'flotilla.v1.AppendRequest.events': EVENTS,
  'flotilla.v1.ProduceRequest.events': EVENTS,
  'flotilla.v1.AppendToImportRequest.events': EVENTS,
  'flotilla.v1.NewEvent.metadata': METADATA,
};

const SATURATING: ReadonlySet<string> = new Set([
  'flotilla.v1.ReadRequest.limit',
  'flotilla.v1.ReadRequest.last',
  'flotilla.v1.ListNamespacesRequest.limit',
  'flotilla.v1.ListParkedRequest.limit',
  'flotilla.v1.ReplayParkedRequest.limit',
  'flotilla.v1.DropParkedRequest.limit',
  'flotilla.v1.TraceRequest.depth',
  'flotilla.v1.TraceRequest.limit',
]);

/** Integer fields that the generated types represent as strings, to preserve all 64 bits. */
const EXACT: ReadonlySet<string> = new Set([
  'flotilla.v1.ProduceRequest.request_id',
  'flotilla.v1.Settlement.request_id',
]);

/** The values of FieldDescriptorProto.Type by wire type. Type 10, a protobuf group, is not used. */
const TYPES: ReadonlyMap<WireType, readonly number[]> = new Map([
  [WireType.Varint, [3, 4, 5, 8, 13, 14, 17, 18]],
  [WireType.Bit64, [1, 6, 16]],
  [WireType.Bit32, [2, 7, 15]],
  [WireType.LengthDelimited, [9, 11, 12]],
]);
const INT64 = 3;
const UINT64 = 4;
const REPEATED = 3;

/** The files of a compiled FileDescriptorSet (google/protobuf/descriptor.proto), each still encoded. */
export function filesOfDescriptorSet(set: Uint8Array): Buffer[] {
  return bytesOf(fieldsOf(set), 1).map((file) => Buffer.from(file));
}

/** Builds the request schema of each method, keyed by a path such as `/flotilla.v1.EventService/Append`. */
export function requestSchemas(descriptorSet: Uint8Array): ReadonlyMap<string, MessageSchema> {
  const messages = new Map<string, Fields>();
  const requests = new Map<string, string>();
  for (const file of filesOfDescriptorSet(descriptorSet).map(fieldsOf)) {
    const scope = textOf(file, 2);
    for (const message of bytesOf(file, 4)) collect(message, scope, messages);
    for (const service of bytesOf(file, 6).map(fieldsOf)) {
      for (const method of bytesOf(service, 2).map(fieldsOf))
        requests.set(`/${scope}.${textOf(service, 1)}/${textOf(method, 1)}`, textOf(method, 2).slice(1));
    }
  }
  const schemas = new Map<string, MessageSchema>();
  const schemaOf = (name: string): MessageSchema => {
    const known = schemas.get(name);
    if (known !== undefined) return known;
    const schema: MessageSchema = { name, fields: [] };
    // Register the schema before its fields, because a message can be recursive.
    schemas.set(name, schema);
    for (const field of bytesOf(present(messages.get(name), name), 2).map(fieldsOf)) addField(schema, field, schemaOf);
    return schema;
  };
  return new Map([...requests].map(([path, type]) => [path, schemaOf(type)]));
}

/** Collects a message and its nested message types by their full names. */
function collect(bytes: Uint8Array, scope: string, messages: Map<string, Fields>): void {
  const message = fieldsOf(bytes);
  const name = `${scope}.${textOf(message, 1)}`;
  messages.set(name, message);
  for (const inner of bytesOf(message, 3)) collect(inner, name, messages);
}

function addField(message: MessageSchema, field: Fields, schemaOf: (name: string) => MessageSchema): void {
  const name = textOf(field, 1);
  const path = `${message.name}.${name}`;
  const type = numberOf(field, 5);
  const typeName = textOf(field, 6);
  const [wireType] = [...TYPES.keys()].filter((each) => TYPES.get(each)?.includes(type));
  assert(wireType !== undefined, `${path} has an unsupported field type`);
  const isRepeatedNumber = numberOf(field, 4) === REPEATED && wireType !== WireType.LengthDelimited;
  assert(!isRepeatedNumber, `${path}: repeated numeric fields are not supported`);
  message.fields[numberOf(field, 3)] = {
    name,
    wireType,
    wide: (type === INT64 || type === UINT64) && !EXACT.has(path),
    signed: type === INT64,
    saturates: SATURATING.has(path),
    max: REPEATED_MAX[path],
    message: wireType === WireType.LengthDelimited && typeName !== '' ? schemaOf(typeName.slice(1)) : undefined,
  };
}

type Fields = ReadonlyMap<number, readonly (number | Uint8Array)[]>;

/** Parses a descriptor's varint and length-delimited fields. */
function fieldsOf(bytes: Uint8Array): Fields {
  const reader = new BinaryReader(bytes);
  const fields = new Map<number, (number | Uint8Array)[]>();
  while (reader.pos < reader.len) {
    const [number, type] = reader.tag();
    const values = fields.get(number) ?? [];
    fields.set(number, values);
    if (type === WireType.LengthDelimited) values.push(reader.bytes());
    else if (type === WireType.Varint) values.push(reader.uint32());
    else reader.skip(type);
  }
  return fields;
}

function bytesOf(fields: Fields, number: number): Uint8Array[] {
  return (fields.get(number) ?? []).filter((value) => typeof value !== 'number');
}

function textOf(fields: Fields, number: number): string {
  return bytesOf(fields, number)
    .map((bytes) => Buffer.from(bytes).toString('utf8'))
    .join('');
}

function numberOf(fields: Fields, number: number): number {
  const value = fields.get(number)?.at(-1);
  assert(typeof value === 'number', `a descriptor lacks its field ${number}`);
  return value;
}
