import { invalidArgument } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { checkPatterns, compileGlob } from '../../event/index.ts';
import { plainResponses, type Responses } from '../connection/plain-calls.ts';
import type { ReadAttempt } from '../connection/read-transports.ts';
import type { ResumableRead } from '../connection/resumable-read.ts';
import { checkOptions } from '../options/arguments.ts';
import { optionsCheck } from '../options/option-check.ts';
import { consistencyOf, type ReadOptions } from './read-options.ts';

/** Statistics for one namespace. */
export interface NamespaceSummary {
  readonly namespace: string;
  /** The number of retained events. */
  readonly count: number;
  /** The 25-digit ids of the first and last retained events. */
  readonly firstId: string;
  readonly lastId: string;
}

export interface NamespacesOptions {
  /** Start after this namespace. */
  readonly after?: string | undefined;
  /** The maximum number of results. Omit it or use 0 for no limit. */
  readonly limit?: number | undefined;
  /** As in a read. Default: `confirmed`. */
  readonly consistency?: ReadOptions['consistency'];
  /** Aborts the listing with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

const checkNamespacesOptions = optionsCheck<NamespacesOptions>({
  after: 'string',
  limit: 'any',
  consistency: 'any',
  signal: 'signal',
});

/** Lists namespaces. After a failover, it resumes after the last namespace received. */
export class NamespaceRead implements ResumableRead<proto.ListNamespacesResponse, NamespaceSummary[]> {
  readonly signal: AbortSignal | undefined;
  complete = false;
  private rest: proto.ListNamespacesRequest;

  constructor(stream: string, glob: string | undefined, options: NamespacesOptions) {
    checkOptions({ glob }, { glob: 'string' });
    checkNamespacesOptions(options, 'options', stream);
    if (glob !== undefined) compileGlob(glob, 'glob');
    checkPatterns(glob, 'glob');
    const { after = '', limit = 0, signal } = options;
    this.signal = signal;
    if (!Number.isSafeInteger(limit) || limit < 0) {
      throw invalidArgument(`limit: ${String(limit)} is not a number of namespaces; use 0 or more`);
    }
    this.rest = { stream, glob: glob ?? '', after, limit, local: consistencyOf(options.consistency) === 'local' };
  }

  open(attempt: ReadAttempt): Responses<proto.ListNamespacesResponse> {
    return plainResponses(attempt, proto.NamespaceServiceDefinition, 'listNamespaces', this.request());
  }

  request(): proto.ListNamespacesRequest {
    return this.rest;
  }

  take({ namespaces }: proto.ListNamespacesResponse): NamespaceSummary[] {
    const { after, limit } = this.rest;
    this.rest = {
      ...this.rest,
      after: namespaces.at(-1)?.namespace ?? after,
      limit: Math.max(0, limit - namespaces.length),
    };
    this.complete = limit > 0 && this.rest.limit === 0;
    return namespaces;
  }

  ended(): void {
    this.complete = true;
  }
}
