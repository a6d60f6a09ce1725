import { fromBinary, toBinary } from '@bufbuild/protobuf';
import { WireType } from '@bufbuild/protobuf/wire';
import {
  type DescriptorProto,
  type FieldDescriptorProto,
  FieldDescriptorProto_Label,
  FieldOptions_JSType,
  FileDescriptorProtoSchema,
  FileDescriptorSetSchema,
  FieldDescriptorProto_Type as Type,
} from '@bufbuild/protobuf/wkt';
import { assert, LIMITS, present } from '../../base/index.ts';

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
  /** For a message that is not repeated, a bit that no other field of its parent has. Otherwise 0. */
  readonly singleBit: number;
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

/** Protobuf groups are not used. */
function wireTypeOf(type: Type): WireType {
  if ([Type.STRING, Type.BYTES, Type.MESSAGE].includes(type)) return WireType.LengthDelimited;
  if ([Type.DOUBLE, Type.FIXED64, Type.SFIXED64].includes(type)) return WireType.Bit64;
  return [Type.FLOAT, Type.FIXED32, Type.SFIXED32].includes(type) ? WireType.Bit32 : WireType.Varint;
}

/** The files of a compiled FileDescriptorSet, each still encoded. */
export function filesOfDescriptorSet(set: Uint8Array): Buffer[] {
  const { file } = fromBinary(FileDescriptorSetSchema, set);
  return file.map((each) => Buffer.from(toBinary(FileDescriptorProtoSchema, each)));
}

/** Builds the request schema of each method, keyed by a path such as `/flotilla.v1.EventService/Append`. */
export function requestSchemas(descriptorSet: Uint8Array): ReadonlyMap<string, MessageSchema> {
  const { file: files } = fromBinary(FileDescriptorSetSchema, descriptorSet);
  const messages = new Map(files.flatMap((file) => withNested(file.package, file.messageType)));
  const schemas = new Map([...messages.keys()].map((name): [string, MessageSchema] => [name, { name, fields: [] }]));
  // A reference to a type starts with a dot.
  const schemaOf = (reference: string): MessageSchema => present(schemas.get(reference.slice(1)), reference);
  for (const schema of schemas.values())
    for (const field of messages.get(schema.name)?.field ?? [])
      addField(schema, field, field.type === Type.MESSAGE ? schemaOf(field.typeName) : undefined);
  return new Map(
    files.flatMap(({ package: scope, service }) =>
      service.flatMap(({ name, method }) =>
        method.map((each) => [`/${scope}.${name}/${each.name}`, schemaOf(each.inputType)]),
      ),
    ),
  );
}

function withNested(scope: string, messages: readonly DescriptorProto[]): [string, DescriptorProto][] {
  return messages.flatMap((message) => {
    const name = `${scope}.${message.name}`;
    return [[name, message], ...withNested(name, message.nestedType)];
  });
}

function addField(parent: MessageSchema, field: FieldDescriptorProto, message: MessageSchema | undefined): void {
  const { name, number, type, label, options } = field;
  const path = `${parent.name}.${name}`;
  const isSingle = message !== undefined && label !== FieldDescriptorProto_Label.REPEATED;
  const singles = parent.fields.filter((each) => each?.singleBit).length;
  assert(singles < 31, `${parent.name} has too many message fields`);
  parent.fields[number] = {
    name,
    wireType: wireTypeOf(type),
    wide: (type === Type.INT64 || type === Type.UINT64) && options?.jstype !== FieldOptions_JSType.JS_STRING,
    signed: type === Type.INT64,
    saturates: SATURATING.has(path),
    max: REPEATED_MAX[path],
    message,
    singleBit: isSingle ? 1 << singles : 0,
  };
}
