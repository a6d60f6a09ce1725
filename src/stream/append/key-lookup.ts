import { runSliced, type TimeSlicer, type Waiter } from '../../async/index.ts';
import { LIMITS, type LogIndex, logIndex, type Work } from '../../base/index.ts';
import {
  type BodyReader,
  batchesOf,
  digesting,
  digestingEarlierForm,
  eventIn,
  openingBody,
  openingStoredBatch,
  type PackedBody,
} from '../../codecs/index.ts';
import {
  ERASED_NAMESPACE,
  type HashedKey,
  hashesOf,
  keysIn,
  producerIdOf,
  type StoredBatch,
} from '../../event/index.ts';
import type { KeyClaim, KeyUse } from '../../state-machines/stream/index.ts';
import { firstOf, retryIfOvertaken, type StreamGroup } from '../base/stream-group.ts';
import { type EventIndex, FORWARDABLE, type IndexView, RETRIED } from '../event-index/index.ts';
import { deadLettersIn } from './event-checks.ts';

/** The number of receipt lookups that a stream remembers. */
const LOOKUPS_MAX = 512;

export interface KeyLookupOptions {
  readonly group: StreamGroup;
  readonly index: EventIndex;
  readonly slices: TimeSlicer;
}

/**
 * Finds idempotency keys in the applied records of a stream. `KeyAdmission` checks the records that are not applied
 * yet.
 */
export class KeyLookup {
  private readonly options: KeyLookupOptions;
  /**
   * The recent receipt lookups, oldest first. Each resolves with a log index up to which its key is unused. A command
   * looks up its receipt before it appends, and repeats that if the node is slow, but searches the index only once.
   */
  private readonly lookups = new Map<string, Promise<number>>();

  constructor(options: KeyLookupOptions) {
    this.options = options;
  }

  /** Looks up the facts that the leader needs to decide on a keyed batch. A follower only forwards the key. */
  async claim(key: HashedKey, { body }: PackedBody, waiter = FORWARDABLE): Promise<KeyClaim> {
    const { group, slices } = this.options;
    if (group.role !== 'leader') return { key: key, digest: 0, through: undefined, found: undefined };
    const digest = key.digest ?? (await runSliced(slices, digestingBody(body)));
    const through = group.state.appliedIndex;
    const hashes = hashesOf(key);
    const earlierLookup = this.takeLookup(hashes);
    const found = await this.search(hashes, waiter, earlierLookup && (await earlierLookup));
    if (found === undefined || found.digest === digest || key.digest !== undefined)
      return { key, digest, through, found };
    const sent = await runSliced(slices, openingBody(body));
    const earlier = await runSliced(slices, digestingEarlierForm(sent, (await this.batchOf(found))?.body));
    return { key, digest: earlier === found.digest ? earlier : digest, through, found };
  }

  /** Returns the batch that used a key. It covers every append that was acknowledged before this call. */
  async find(hash: Uint8Array, aliases: readonly Uint8Array[] = []): Promise<Omit<KeyUse, 'digest'> | undefined> {
    await this.options.group.confirmReadIndex();
    return await this.findApplied(hash, aliases);
  }

  /** Like {@link find}, but covers only the records that this replica has applied. */
  async findApplied(
    hash: Uint8Array,
    aliases: readonly Uint8Array[] = [],
  ): Promise<Omit<KeyUse, 'digest'> | undefined> {
    const { group } = this.options;
    const hashes = hashesOf({ hash, aliases });
    const [own, ...others] = hashes.map((each) => group.state.machine.producers.batch(producerIdOf(each), 1));
    // A producer chooses its id, so it must not hide a stored key.
    if (own !== undefined) return (await this.searchOnce([hash])) ?? own;
    return (await this.searchOnce(hashes)) ?? others.find((use) => use !== undefined);
  }

  /**
   * Returns the namespaces to which a committed batch was sent, except those of erased events, and its log time.
   * Returns neither if retention has removed it.
   */
  async originOf(use: Pick<KeyUse, 'index' | 'firstCounter'>): Promise<{ namespaces: string[]; timeMs?: number }> {
    const { slices } = this.options;
    const stored = await this.batchOf(use);
    if (stored === undefined) return { namespaces: [] };
    const { batch, body, timeMs } = stored;
    const namespaces = new Set(body.namespaces);
    for (const position of deadLettersIn(body)) {
      const { namespace, metadata } = eventIn(batch, body, position);
      namespaces.delete(namespace);
      namespaces.add(metadata?.get('dead-namespace') ?? namespace);
      if (slices.isDue) await slices.next();
    }
    namespaces.delete(ERASED_NAMESPACE);
    return { namespaces: [...namespaces], timeMs };
  }

  private async batchOf({
    index,
    firstCounter,
  }: Pick<KeyUse, 'index' | 'firstCounter'>): Promise<
    { batch: StoredBatch; body: BodyReader; timeMs: number } | undefined
  > {
    const { group, slices } = this.options;
    const read = async () => (index <= firstOf(group).index ? [] : await group.read(index, index, 1));
    const [record] = await retryIfOvertaken(group, read);
    const batch = record && batchesOf(record).find(({ header }) => header.baseCounter === firstCounter);
    if (record === undefined || batch === undefined) return undefined;
    return { batch, body: await runSliced(slices, openingStoredBatch(batch)), timeMs: record.timeMs };
  }

  private async searchOnce(hashes: readonly Uint8Array[]): Promise<KeyUse | undefined> {
    const { lookups } = this;
    const { appliedIndex, machine } = this.options.group.state;
    if (!machine.keys?.forgottenIndex) return await this.search(hashes, RETRIED);
    const id = idOf(hashes);
    const earlier = lookups.get(id);
    if (earlier !== undefined) return await this.search(hashes, RETRIED, await earlier);
    const searching = this.search(hashes, RETRIED);
    lookups.set(
      id,
      searching.then(
        (use) => (use === undefined ? appliedIndex : 0),
        () => 0,
      ),
    );
    if (lookups.size > LOOKUPS_MAX) lookups.delete(lookups.keys().next().value ?? id);
    return await searching;
  }

  private takeLookup(hashes: readonly Uint8Array[]): Promise<number> | undefined {
    if (this.lookups.size === 0) return undefined;
    const id = idOf(hashes);
    const lookup = this.lookups.get(id);
    this.lookups.delete(id);
    return lookup;
  }

  /** Returns the use of the first hash that has one. Even without an index, it reads each record at most once. */
  private search(hashes: readonly Uint8Array[], waiter: Waiter, unusedThrough = 0): Promise<KeyUse | undefined> {
    const { group, index } = this.options;
    const { keys } = group.state.machine;
    // The state remembers the keys of all later records.
    if (unusedThrough >= (keys?.forgottenIndex ?? 0))
      return Promise.resolve(hashes.map((hash) => keys?.get(hash)).find((use) => use !== undefined));
    return index.limitScans(() => retryIfOvertaken(group, () => this.searchLog(hashes, waiter, unusedThrough)));
  }

  private async searchLog(
    hashes: readonly Uint8Array[],
    waiter: Waiter,
    unusedThrough: number,
  ): Promise<KeyUse | undefined> {
    const { group, index } = this.options;
    const { keys } = group.state.machine;
    const uses = hashes.map((hash) => keys?.get(hash));
    const from = Math.max(firstOf(group).index, unusedThrough) + 1;
    let to: number = keys?.forgottenIndex ?? 0;
    for (const [position, hash] of hashes.entries()) {
      if (uses[position] === undefined && from <= to) {
        // The scan starts at the record that the index has found, or else after the last record that it covers.
        const startIn = async (view: IndexView): Promise<number> => {
          const { tail } = view;
          return (await view.recordWithKey(hash, { from, to })) ?? tail.index + 1;
        };
        const start = Math.max(from, (await index.query(to, startIn, waiter)) ?? 0);
        if (start <= to)
          for await (const [matched, use] of this.scan(hashes, logIndex(start), logIndex(to))) {
            uses[matched] ??= use;
            if (matched === position) break;
          }
        to = Math.min(to, start - 1);
      }
      if (uses[position] !== undefined) return uses[position];
    }
    return undefined;
  }

  /** Yields each use of these hashes, with the position of its hash. */
  private async *scan(hashes: readonly Uint8Array[], from: LogIndex, to: LogIndex): AsyncGenerator<[number, KeyUse]> {
    const { group, slices } = this.options;
    for (let next = from; next <= to;) {
      const maxBytes = next === from ? 1 : LIMITS.readChunkBytes;
      for (const { kind, payload, index, term } of await group.read(next, to, maxBytes)) {
        for (const key of kind === 'events' ? keysIn(payload) : []) {
          const position = hashes.findIndex((hash) => Buffer.compare(key.hash, hash) === 0);
          if (position !== -1) yield [position, { index, term, ...key }];
        }
        next = logIndex(index + 1);
      }
      if (slices.isDue) await slices.next();
    }
  }
}

function* digestingBody(body: Uint8Array): Work<number> {
  return yield* digesting(yield* openingBody(body));
}

function idOf(hashes: readonly Uint8Array[]): string {
  return Buffer.concat(hashes).toString('latin1');
}
