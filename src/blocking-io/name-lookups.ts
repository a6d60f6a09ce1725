import dns, { type LookupAddress, type LookupOptions } from 'node:dns';
import { isIP, type LookupFunction } from 'node:net';
import { LIMITS } from '../base/index.js';
import { type CallOptions, POOL_THREADS, ThreadShare } from './thread-share.js';

type Family = Pick<LookupOptions, 'family' | 'hints'>;
type Resolve = (host: string, family: Family) => Promise<LookupAddress[]>;

/** A name that has failed is reported for this long, because its next lookup may come much later or never. */
const REPORTED_MS = 60_000;

/** Resolves host names with the system's resolver. Concurrent lookups of one name share a call. */
export class NameLookups {
  readonly share: ThreadShare;
  private readonly resolve: Resolve;

  /** libuv runs lookups on at most half of its threads. */
  constructor(resolve: Resolve = resolveWithSystem, threads: number = Math.ceil(POOL_THREADS / 2)) {
    this.resolve = resolve;
    this.share = new ThreadShare({ threads, overdueMs: LIMITS.lookupOverdueMs, sharesResults: true });
  }

  addressesOf(host: string, options: CallOptions, { family = 0, hints = 0 }: Family = {}): Promise<LookupAddress[]> {
    if (isIP(host) !== 0) return this.resolve(host, { family, hints });
    return this.share.run(`${host} ${family} ${hints}`, () => this.resolve(host, { family, hints }), options);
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
