import { FlotillaError } from '../../src/base/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { compileGlob } from '../../src/event/index.ts';
import { RpcClient } from '../../src/grpc-transport/index.ts';
import { readRequest } from '../support/fakes/read-request.ts';

/** An event that was acknowledged. */
export interface KnownEvent {
  readonly id: string;
  readonly namespace: string;
  readonly data: string;
}

/** A node returned wrong data, or omitted data without reporting an error. */
export class WrongResultError extends Error {}

export const GLOB = '/damage/3/**';

const CALL_TIMEOUT_MS = 60_000;

/** The result of one query: all items, or those received before it failed. */
interface QueryResult<Item> {
  readonly items: readonly Item[];
  readonly failure: FlotillaError | undefined;
}

/** The outcome of running all queries against a node. */
export interface Verdict {
  /** The queries that failed with DATA_LOSS. All others returned exactly the expected result. */
  readonly refused: readonly string[];
  /** The distinct error messages. */
  readonly messages: readonly string[];
  /** The number of events read before the first error, forwards and backwards. */
  readonly reached: readonly [number, number];
}

/**
 * Queries one specific node, without client failover, and compares each result with the acknowledged events. A query
 * may fail only with DATA_LOSS, and the items received before the failure must be correct.
 */
export class ReadChecker {
  private readonly address: string;
  private readonly consistency: proto.Consistency;
  private readonly stream: string;

  constructor(address: string, consistency: proto.Consistency, stream = '') {
    this.stream = stream;
    this.address = address;
    this.consistency = consistency;
  }

  /** Checks that a forward read returns exactly the known events, in order. */
  async forwards(known: readonly KnownEvent[], { orRefused = false } = {}): Promise<FlotillaError | undefined> {
    const { items, failure } = await this.read({});
    // A node that is starting may reject reads with many different errors.
    const what = `${this.stream} forwards`.trim();
    if (!orRefused || failure === undefined) return this.compare(what, known, { items, failure });
    this.compare(what, known.slice(0, items.length), { items, failure: undefined });
    return failure;
  }

  /** Checks a read that starts at the first of `known`, which must be a suffix of the stream. */
  async rest(known: readonly KnownEvent[]): Promise<FlotillaError | undefined> {
    const [first] = known;
    return first && this.compare('remaining events', known, await this.read({ startAt: first.id }));
  }

  /** Runs every kind of query. */
  async all(known: readonly KnownEvent[]): Promise<Verdict> {
    const matches = known.filter(({ namespace }) => compileGlob(GLOB, 'glob').matches(namespace));
    const middle = known[known.length >> 1];
    const [forwards, backwards] = [await this.read({}), await this.read({ backwards: true })];
    const failures = {
      forwards: this.compare('forwards', known, forwards),
      backwards: this.compare('backwards', known.toReversed(), backwards),
      'by glob': this.compare('by glob', matches, await this.read({ glob: GLOB })),
      'by glob backwards': this.compare(
        'by glob backwards',
        matches.toReversed(),
        await this.read({ glob: GLOB, backwards: true }),
      ),
      'from the middle': this.compare(
        'from the middle',
        known.slice(known.length >> 1),
        await this.read({ startAt: middle?.id ?? '' }),
      ),
      namespaces: await this.namespaces(known, ''),
      'namespaces by glob': await this.namespaces(matches, GLOB),
    };
    const refused = Object.entries(failures).flatMap(([question, failure]) =>
      failure === undefined ? [] : [{ question, failure }],
    );
    return {
      refused: refused.map(({ question }) => question),
      messages: [...new Set(refused.map(({ failure }) => failure.message))],
      reached: [forwards.items.length, backwards.items.length],
    };
  }

  /** Gets each event by id, and returns those that failed with DATA_LOSS. */
  async byId(known: readonly KnownEvent[]): Promise<KnownEvent[]> {
    const client = new RpcClient(proto.EventServiceDefinition, this.address);
    const refused: KnownEvent[] = [];
    try {
      for (const event of known) {
        try {
          const { event: found } = await client.unary(
            'get',
            { stream: this.stream, id: event.id, incarnation: '' },
            { timeoutMs: CALL_TIMEOUT_MS },
          );
          this.compare(`event ${event.id}`, [event], {
            items: found === undefined ? [] : [knownOf(found)],
            failure: undefined,
          });
        } catch (error) {
          requireDataLoss(`event ${event.id}`, error);
          refused.push(event);
        }
      }
    } finally {
      client.close();
    }
    return refused;
  }

  private async read(request: Partial<proto.ReadRequest>): Promise<QueryResult<KnownEvent>> {
    const client = new RpcClient(proto.EventServiceDefinition, this.address);
    const items: KnownEvent[] = [];
    try {
      const asked = readRequest({ stream: this.stream, consistency: this.consistency, ...request });
      for await (const { content } of client.serverStream('read', asked, { timeoutMs: CALL_TIMEOUT_MS }))
        if (content?.$case === 'events') items.push(...content.value.events.map(knownOf));
      return { items, failure: undefined };
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      return { items, failure: error };
    } finally {
      client.close();
    }
  }

  private async namespaces(known: readonly KnownEvent[], glob: string): Promise<FlotillaError | undefined> {
    const client = new RpcClient(proto.NamespaceServiceDefinition, this.address);
    const lines: string[] = [];
    const what = `namespaces matching ${glob || 'everything'}`;
    try {
      const asked = { stream: this.stream, glob, after: '', limit: 0, local: false };
      for await (const { namespaces } of client.serverStream('listNamespaces', asked, { timeoutMs: CALL_TIMEOUT_MS }))
        lines.push(
          ...namespaces.map(({ namespace, count, firstId, lastId }) => `${namespace} ${count} ${firstId} ${lastId}`),
        );
    } catch (error) {
      return requireDataLoss(what, error);
    } finally {
      client.close();
    }
    const expected = namespacesOf(known);
    if (lines.join('\n') !== expected.join('\n'))
      throw new WrongResultError(
        `${this.address}: ${what}: got ${JSON.stringify(lines)}, expected ${JSON.stringify(expected)}`,
      );
    return undefined;
  }

  /**
   * Returns undefined if the result is complete and correct, or the failure if it is a correct prefix. Otherwise
   * throws.
   */
  private compare(
    what: string,
    known: readonly KnownEvent[],
    { items, failure }: QueryResult<KnownEvent>,
  ): FlotillaError | undefined {
    for (const [at, event] of items.entries()) {
      const expected = known[at];
      if (
        expected === undefined ||
        event.id !== expected.id ||
        event.namespace !== expected.namespace ||
        event.data !== expected.data
      )
        throw new WrongResultError(
          `${this.address}: ${what}: wrong id or content at position ${at}: got ${event.id}, expected ` +
            `${expected?.id ?? 'no more events'}`,
        );
    }
    if (failure !== undefined) return requireDataLoss(what, failure);
    if (items.length === known.length) return undefined;
    throw new WrongResultError(
      `${this.address}: ${what}: read ended without an error after ${items.length} of ${known.length} events`,
    );
  }
}

function requireDataLoss(what: string, error: unknown): FlotillaError {
  if (error instanceof FlotillaError && error.code === 'DATA_LOSS') return error;
  throw error instanceof FlotillaError
    ? new WrongResultError(`${what}: unexpected error ${error.code}: ${error.message}`)
    : error;
}

function knownOf({ id, namespace, data }: proto.Event): KnownEvent {
  return { id, namespace, data: Buffer.from(data).toString() };
}

function namespacesOf(known: readonly KnownEvent[]): string[] {
  const byName = new Map<string, { count: number; firstId: string; lastId: string }>();
  for (const { namespace, id } of known) {
    const found = byName.get(namespace);
    if (found === undefined) byName.set(namespace, { count: 1, firstId: id, lastId: id });
    else byName.set(namespace, { ...found, count: found.count + 1, lastId: id });
  }
  return [...byName]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, { count, firstId, lastId }]) => `${name} ${count} ${firstId} ${lastId}`);
}
