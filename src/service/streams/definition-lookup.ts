import { withTimeout } from '../../async/index.js';
import { type Caller, FlotillaError, ignoreFailure, LIMITS } from '../../base/index.js';
import { type DefinedLabels, DefinitionCheck } from '../../event/index.js';
import { isPermitted, namespacesFor, uncounted } from '../auth/authorize.js';
import type { Call } from '../routing/dispatcher.js';
import { knownStream, type Streams } from './streams.js';

/** Reports only on the namespaces that the caller may read. */
export type AppendCheck = Pick<DefinitionCheck, 'take'>;

type Definitions = readonly DefinedLabels[] | undefined;

/** Finds the definitions to compare with a caller's appends. They only serve a warning, so they may be stale. */
export class DefinitionLookup {
  private readonly streams: Streams;
  private readonly list: Call<{ readonly stream: string }, Definitions>;
  /** Recent results from other nodes, by stream and the caller's namespaces. */
  private readonly fetched = new Map<string, Promise<Definitions>>();

  constructor(streams: Streams, list: DefinitionLookup['list']) {
    this.streams = streams;
    this.list = list;
  }

  /** Undefined if the caller may read no definition. */
  async checkFor(caller: Caller, stream: string): Promise<AppendCheck | undefined> {
    if (!isPermitted(caller, 'read', stream)) return undefined;
    const local = localDefinitions(this.streams, stream);
    if (local?.length === 0) return undefined;
    const reader = uncounted(caller);
    const scope = namespacesFor(reader, 'read', stream);
    const definitions = local ?? (await this.remote(reader, stream, scope?.globs));
    if (!definitions?.length) return undefined;
    const check = new DefinitionCheck(definitions);
    return { take: (event) => (scope?.matches(event.namespace) === false ? undefined : check.take(event)) };
  }

  private remote(caller: Caller, stream: string, globs: readonly string[] | undefined): Promise<Definitions> {
    const key = JSON.stringify([stream, globs]);
    const known = this.fetched.get(key);
    if (known !== undefined) return known;
    const { definitionsWaitMs, definitionsKnownMs } = LIMITS;
    const listed = this.list(caller, { stream }, AbortSignal.timeout(definitionsWaitMs)).catch(ignoreFailure);
    const forget = () => setTimeout(() => this.fetched.delete(key), definitionsKnownMs).unref();
    const result = withTimeout(definitionsWaitMs, listed).finally(forget);
    this.fetched.set(key, result);
    return result;
  }
}

/** Undefined unless this node serves a replica. */
export function localDefinitions(streams: Streams, stream: string): Definitions {
  try {
    return knownStream(streams, stream)?.state.definitions;
  } catch (error) {
    if (error instanceof FlotillaError) return undefined;
    throw error;
  }
}
