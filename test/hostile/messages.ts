/** Generates valid and malformed protobuf requests for every method. */
import { readFileSync } from 'node:fs';
import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import type { Random } from '../../src/base/index.ts';
import { type FieldSchema, type MessageSchema, requestSchemas } from '../../src/codecs/index.ts';
import { between, pick } from '../../src/sim/draws.ts';

const DESCRIPTOR_SET = new URL('../../proto/flotilla.binpb', import.meta.url);
const SCHEMAS = requestSchemas(readFileSync(DESCRIPTOR_SET));

/** The paths of all client and peer methods. */
const PATHS = [...SCHEMAS.keys()];

/** Methods that remove events or members. Any caller may use them here, so they get only unparsable messages. */
const OPERATORS = new Set(['/flotilla.v1.StreamService/SetStream', '/flotilla.v1.ClusterService/RemoveMember']);

const DEPTH_MAX = 4;
const NUMBERS = [0, 1, 2, 3, 100, 65_535, 65_536, 2 ** 31, 2 ** 32 - 1, 2 ** 32, Number.MAX_SAFE_INTEGER];
const NAMESPACES = ['/hostile/a', '/hostile/b/c', 'x', '/', `/${'a'.repeat(1000)}`, '/$status/x', ''];
const GLOBS = ['', '/**', '/hostile/*', `/*${'a'.repeat(500)}b`, `**/${'*a*/**/'.repeat(100)}b`, '[', '/***'];
const IDS = ['', '1.1', '2.3', '999999.2', '0'.repeat(25), '1'.repeat(25), 'x'];
/** Plausible string values, by field name. */
const TEXTS: Readonly<Record<string, readonly string[]>> = {
  stream: ['', '', '', 'default', 'nosuch', '__proto__'],
  namespace: NAMESPACES,
  after: NAMESPACES,
  glob: GLOBS,
  parent_id: IDS,
  id: IDS,
  start_after: IDS,
  start_at: IDS,
  end_before: IDS,
  end_at: IDS,
  incarnation: ['', '', '', 'f'.repeat(32)],
};
const OTHER_TEXTS = ['', 'x', 'text/plain', '127.0.0.1:9', 'f'.repeat(32), 'é'.repeat(2000)];

export interface AnyRequest {
  readonly path: string;
  readonly message: Buffer;
}

export function anyRequest(random: Random): AnyRequest {
  const path = pick(random, PATHS);
  const schema = SCHEMAS.get(path) as MessageSchema;
  const message = wellFormed(random, schema);
  if (OPERATORS.has(path)) return { path, message: unfinished(message) };
  return { path, message: random() < 0.5 ? message : pick(random, DAMAGES)(message, random) };
}

function wellFormed(random: Random, schema: MessageSchema, depth = 0): Buffer {
  const writer = new BinaryWriter();
  for (const [number, field] of schema.fields.entries()) {
    if (field === undefined || random() < 0.4) continue;
    const times = field.message !== undefined && random() < 0.1 ? between(random, 2, 50) : 1;
    for (let time = 0; time < times; time++) write(writer, number, field, random, depth);
  }
  return Buffer.from(writer.finish());
}

function write(writer: BinaryWriter, number: number, field: FieldSchema, random: Random, depth: number): void {
  const { wireType, message, name } = field;
  if (wireType === WireType.Varint) writer.tag(number, wireType).uint64(pick(random, NUMBERS));
  else if (wireType === WireType.Bit32) writer.tag(number, wireType).fixed32(pick(random, NUMBERS) % 2 ** 32);
  else if (wireType === WireType.Bit64) writer.tag(number, wireType).fixed64(pick(random, NUMBERS));
  else if (message === undefined) writer.tag(number, wireType).string(pick(random, TEXTS[name] ?? OTHER_TEXTS));
  else if (depth < DEPTH_MAX) writer.tag(number, wireType).bytes(wellFormed(random, message, depth + 1));
}

/** Appends a field whose declared length exceeds the remaining bytes. */
const unfinished = (message: Buffer): Buffer => Buffer.concat([message, Buffer.from([0x0a, 0x7f])]);

const DAMAGES: readonly ((message: Buffer, random: Random) => Buffer)[] = [
  unfinished,
  (message, random) => message.subarray(0, between(random, 0, message.byteLength)),
  (message, random) => {
    const damaged = Buffer.from(message);
    for (let flips = between(random, 1, 8); flips > 0 && damaged.byteLength > 0; flips--) {
      const at = between(random, 0, damaged.byteLength - 1);
      damaged[at] = (damaged[at] ?? 0) ^ (1 << between(random, 0, 7));
    }
    return damaged;
  },
  (_, random) => Buffer.from(Array.from({ length: between(random, 0, 400) }, () => between(random, 0, 255))),
  // An end-group tag without a start, and a length of 2^32 + 1.
  (message) => Buffer.concat([message, Buffer.from([0x0c])]),
  (message) => Buffer.concat([message, Buffer.from([0x0a, 0x81, 0x80, 0x80, 0x80, 0x10, 0x61])]),
  // Deeply nested protobuf groups.
  (_, random) => Buffer.alloc(between(random, 1, 100_000), 0x0b),
];
