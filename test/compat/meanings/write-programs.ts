/** Generates programs that define events, create one, copy and edit it, and append the result. */
import type { Random } from '../../../src/base/index.ts';
import { between, pick } from '../../../src/sim/draws.ts';
import { keyOf, several } from './draws.ts';

/** Each source of tags has its own values, so that a stored tag shows where it came from. */
const TAGS = {
  unrelated: "['audit']",
  recipient: "['customer:bob']",
  'of another kind': "shop.event(PLACED, { id: 8 }, { from: 'eve', amount: 1 }).tags",
  'of the same kind': "shop.event(PAID, { id: 9 }, { from: 'fay', amount: 1 }).tags",
};

const METADATA = {
  object: "{ actor: 'joe' }",
  map: "new Map([['actor', 'joe']])",
  'map of the cause': 'cause.metadata',
  'object of the cause': 'Object.fromEntries(cause.metadata)',
};

const DERIVATIONS = [
  'undefined',
  '({ data }) => ({ customer: data.from })',
  '({ data, params }) => ({ customer: data.from, id: params.id })',
  "({ data }) => ({ customer: [data.from, 'shop'] })",
  "({ data }) => ({ customer: data.from === 'cat' ? undefined : data.from })",
];

const ORIGINS = {
  draft: 'shop.event(PAID, { id: 1 }, data, options)',
  'older draft': 'older.event(PAID, { id: 1 }, data, options)',
  literal: "{ namespace: PAID.replace('{id}', 1), data, ...options }",
  'literal with type': "{ namespace: PAID.replace('{id}', 1), type, data, ...options }",
  event: 'await readBack(shop, shop.event(PAID, { id: 1 }, data, options))',
  'older event': 'await readBack(older, older.event(PAID, { id: 1 }, data, options))',
};

const COPIES = {
  spread: '{ ...input }',
  json: 'JSON.parse(JSON.stringify(input))',
  clone: 'structuredClone(input)',
  fields: "Object.fromEntries(['namespace', 'type', 'data', 'tags', 'metadata'].map((key) => [key, input[key]]))",
};

const EDITS = {
  customer: "data: { ...input.data, from: 'cat' }",
  amount: 'data: { ...input.data, amount: 7 }',
  id: "namespace: PAID.replace('{id}', 2)",
  type: "type: 'corrected'",
  'replace tags': "tags: ['customer:dan']",
  'extend tags': "tags: [...(input.tags ?? []), 'customer:dan']",
  'clear tags': 'tags: undefined',
  metadata: "metadata: { actor: 'kim' }",
  'metadata of the cause': 'metadata: Object.fromEntries(cause.metadata)',
};

const WRITERS = {
  produce: 'typed.produce(input)',
  append: 'typed.append([input])',
  command: "typed.aggregate(PAID.replace('/{id}/paid', ''), 0, (count) => count + 1).change(() => [input])",
  untyped: 'client.produce(input)',
};

export interface WriteProgram {
  readonly family: 'write';
  readonly source: string;
  readonly version: number;
  /** The version of the data that the program appends. */
  readonly dataVersion: number;
  readonly causeVersion: number;
  readonly origin: keyof typeof ORIGINS;
  readonly tags: keyof typeof TAGS | undefined;
  readonly metadata: keyof typeof METADATA | undefined;
  readonly copy: keyof typeof COPIES | undefined;
  readonly edits: readonly (keyof typeof EDITS)[];
  readonly writer: keyof typeof WRITERS;
}

export function writeProgram(random: Random, root: string): WriteProgram {
  const origin = keyOf(random, ORIGINS);
  const version = between(random, origin.startsWith('older') ? 2 : 1, 3);
  const olderVersion = between(random, 1, Math.max(1, version - 1));
  const causeVersion = between(random, 1, 3);
  const tags = random() < 0.5 ? keyOf(random, TAGS) : undefined;
  const metadata = random() < 0.7 ? keyOf(random, METADATA) : undefined;
  const copy = random() < 0.5 ? keyOf(random, COPIES) : undefined;
  const edits = several(random, Object.keys(EDITS) as (keyof typeof EDITS)[], 0, 2);
  const writer = keyOf(random, WRITERS);
  const ownType = random() < 0.5 ? "'Paid'" : undefined;
  const steps = [...(copy ? [COPIES[copy]] : []), ...edits.map((edit) => `{ ...input, ${EDITS[edit]} }`)];
  const usesCause = [metadata, ...edits].some((each) => each?.endsWith('of the cause'));
  const cause = "shop.event(PLACED, { id: 1 }, data, { metadata: { actor: 'lee' } })";
  const source = `const [PLACED, PAID] = ['${root}/orders/{id}/placed', '${root}/payments/{id}/paid'];
const versioned = (version) => ({
  data: v.object({ from: v.string(), amount: v.number() }),
  version,
  upcast: Array(version - 1).fill((old) => ({ ...old, amount: old.amount * 100 })),
});
const define = (version) => defineEvents({
  [PLACED]: { ...versioned(${causeVersion}), tags: ${pick(random, DERIVATIONS)} },
  [PAID]: { ...versioned(version), type: ${ownType}, tags: ${pick(random, DERIVATIONS)} },
});
const [shop, older] = [define(${version}), define(${olderVersion})];
const typed = client.typed(shop);
const readBack = async (events, draft) => typed.get((await client.typed(events).produce(draft)).firstId);
const [type, data] = [${ownType ?? `'${root.slice(1)}.payments.paid'`}, { from: 'ann', amount: 5 }];
const cause = ${usesCause ? `await readBack(shop, ${cause})` : undefined};
const options = { ${tags ? `tags: ${TAGS[tags]}, ` : ''}${metadata ? `metadata: ${METADATA[metadata]} ` : ''}};
let input = ${ORIGINS[origin]};
${steps.map((step) => `input = ${step};\n`).join('')}await ${WRITERS[writer]};
const [stored] = await all(client.read({ backwards: true, limit: 1 }));
const { 'flotilla-version': version = 1, ...metadata } = Object.fromEntries(stored.metadata);
observe({ event: [stored.namespace, stored.type, stored.contentType, stored.text()], metadata });
observe({ tags: stored.tags.toSorted(), version: Number(version) });
observe({ amount: await typed.get(stored.id).then(({ data }) => data.amount, ({ code }) => code) });`;
  const dataVersion = origin === 'older draft' ? olderVersion : version;
  return { family: 'write', source, version, dataVersion, causeVersion, origin, tags, metadata, copy, edits, writer };
}
