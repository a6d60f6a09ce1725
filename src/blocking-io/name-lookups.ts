import dns, { type LookupAddress, type LookupOptions } from 'node:dns';
import { isIP, type LookupFunction } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { LRUCache } from 'lru-cache';
import { LIMITS } from '../base/index.ts';
import { type CallOptions, POOL_THREADS, ThreadShare } from './thread-share.ts';

type Family = Pick<LookupOptions, 'family' | 'hints'>;
type Resolve = (host: string, family: Family) => Promise<LookupAddress[]>;

/** A name that has failed is reported for this long, because its next lookup may come much later or never. */
const REPORTED_MS = 60_000;

/** How long a name that has resolved before waits for a thread. Healthy lookups free theirs sooner. */
const QUEUED_MS = 250;
const KNOWN_NAMES_MAX = 16_384;

interface KnownName {
  readonly addresses: LookupAddress[];
  /** The answer for all callers while the name's next lookup is queued. */
  queued?: Promise<LookupAddress[]>;
}

/** Resolves host names with the system's resolver. Concurrent lookups of one name share a call. */
export class NameLookups {
  readonly share: ThreadShare;
  private readonly resolve: Resolve;
  /** The names whose last lookup succeeded. */
  private readonly known = new LRUCache<string, KnownName>({ max: KNOWN_NAMES_MAX });

  /** libuv runs lookups on at most half of its threads. */
  constructor(resolve: Resolve = resolveWithSystem, threads: number = Math.ceil(POOL_THREADS / 2)) {
    this.resolve = resolve;
    this.share = new ThreadShare({ threads, overdueMs: LIMITS.lookupOverdueMs, sharesResults: true });
  }

  /** If other lookups hold all threads, returns the name's last addresses, and looks it up once a thread is free. */
  async addressesOf(
    host: string,
    options: CallOptions,
    { family = 0, hints = 0 }: Family = {},
  ): Promise<LookupAddress[]> {
    if (isIP(host) !== 0) return await this.resolve(host, { family, hints });
    const target = `${host} ${family} ${hints}`;
    const lookUp = (): Promise<LookupAddress[]> => this.remember(target, this.resolve(host, { family, hints }));
    const known = this.known.get(target);
    if (known === undefined || !this.share.isFullFor(target, options))
      return await this.share.run(target, lookUp, options);
    const { signal, ...shared } = options;
    known.queued ??= Promise.race([this.share.run(target, lookUp, shared), sleep(QUEUED_MS, known.addresses)]);
    const addresses = await known.queued;
    signal?.throwIfAborted();
    return addresses;
  }

  private async remember(target: string, lookup: Promise<LookupAddress[]>): Promise<LookupAddress[]> {
    const addresses = await lookup.finally(() => this.known.delete(target));
    this.known.set(target, { addresses });
    return addresses;
  }

  /** The names that the name server is not answering. */
  get unanswered(): { readonly host: string; readonly isForeign: boolean }[] {
    const hosts = new Map<string, boolean>();
    for (const { target, isForeign } of this.share.unanswered(REPORTED_MS))
      hosts.set(target.slice(0, target.indexOf(' ')), isForeign);
    return [...hosts].map(([host, isForeign]) => ({ host, isForeign }));
  }

  /** Returns the `lookup` option for a socket that the cluster itself needs. */
  forSocket(signal: AbortSignal): LookupFunction {
    return socketLookup((host, family) => this.addressesOf(host, { signal }, family));
  }
}

export const nameLookups: NameLookups = new NameLookups();

/** Adapts a function to the `lookup` option of a socket. */
export function socketLookup(resolve: Resolve): LookupFunction {
  return (host, options, onResult) => {
    resolve(host, options).then(
      (addresses) => {
        const [first] = addresses;
        if (options.all === true || first === undefined) onResult(null, addresses);
        else onResult(null, first.address, first.family);
      },
      (error: Error) => onResult(error, ''),
    );
  };
}

function resolveWithSystem(host: string, family: Family): Promise<LookupAddress[]> {
  return dns.promises.lookup(host, { all: true, ...family });
}
