/*
 * A process with several writers. Each reads a random query, and appends an event on the condition that the query has
 * no new events. The process prints every attempt as a JSON line, and ends when its stdin does.
 */
import { seededRandom } from '../../../src/base/index.ts';
import { FlotillaClient, FlotillaError } from '../../../src/client/index.ts';

export interface Item {
  readonly glob?: string | undefined;
  readonly types?: readonly string[] | undefined;
  readonly tags?: readonly string[] | undefined;
}

export interface Attempt {
  /** The data of the event. */
  readonly name: string;
  /** Whether no other writer appends events that match the query. */
  readonly isUnrelated: boolean;
  readonly query: readonly Item[];
  /** The counters of the events that the read returned. */
  readonly read: readonly number[];
  /** The id of the event, or an error code. */
  readonly outcome: string;
  /** The counter of the event that a CONDITION_FAILED error names. */
  readonly conflict: number;
}

const TYPES = ['a', 'b', 'c'];
const SHARED_TAGS = ['s', 's1', 's10', 's2', 's3', 's4'];

const [hosts = '', firstSeed, writers, last] = process.argv.slice(2);
const client = new FlotillaClient({ hosts: hosts.split(','), timeoutMs: 120_000 });
process.stdin.resume();

async function write(seed: number, isUnrelated: boolean): Promise<void> {
  const random = seededRandom(seed);
  const pick = (from: readonly string[]): string => from[Math.floor(random() * from.length)] ?? '';
  const maybe = <Value>(chance: number, value: Value): Value | undefined => (random() < chance ? value : undefined);
  // An unrelated writer shares namespaces, types and even tags with the others, except for one tag.
  const own = isUnrelated ? [`own:${seed}`] : [];
  const someTags = (): string[] => [...own, pick(SHARED_TAGS), ...(maybe(0.5, [pick(SHARED_TAGS)]) ?? [])];
  const someItem = (): Item => {
    const [glob, types] = [maybe(0.3, `/${pick(TYPES)}/*`), maybe(0.4, [pick(TYPES), pick(TYPES)])];
    const tags = isUnrelated || types === undefined ? someTags() : maybe(0.8, someTags());
    return { ...(glob && { glob }), ...(types && { types }), ...(tags && { tags }) };
  };
  for (let round = 0; !process.stdin.readableEnded; round++) {
    const name = `${seed}/${round}`;
    const query = Array.from({ length: 1 + Math.floor(random() * 3) }, someItem);
    const read: number[] = [];
    let after: string | undefined;
    for await (const { counter, id } of client.read({ anyOf: query, last: Number(last), consistency: 'confirmed' })) {
      read.push(counter);
      after = id;
    }
    const event = { namespace: `/${pick(TYPES)}/${pick(TYPES)}`, type: pick(TYPES), tags: someTags(), data: name };
    const result = await client.append([event], { expectNone: query, after }).then(
      ({ id }) => ({ outcome: id, conflict: 0 }),
      (error: unknown) => {
        if (!(error instanceof FlotillaError)) throw error;
        return { outcome: error.code, conflict: Number(/event (\d{20})/.exec(error.message)?.[1] ?? 0) };
      },
    );
    const attempt: Attempt = { name, isUnrelated, query, read, ...result };
    process.stdout.write(`${JSON.stringify(attempt)}\n`);
  }
}

await Promise.all(Array.from({ length: Number(writers) }, (_, at) => write(Number(firstSeed) + at, at === 0)));
await client.close();
