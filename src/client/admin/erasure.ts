import { CounterSet, FlotillaError, invalidArgument, LIMITS, messageOf, present } from '../../base/index.ts';
import {
  ancestorsIn,
  checkExclusions,
  compileErasureSelector,
  ERASURE_CHECKS,
  proto,
  requireAtMost,
  type StreamAncestor,
} from '../../codecs/index.ts';
import {
  checkRestriction,
  checkSelection,
  itemsWith,
  optionOfType,
  orSingle,
  type TermChecks,
} from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type CallOptions, pause, signalOf, throwIfAborted } from '../connection/signals.ts';
import { warnIfRejected } from '../options/callbacks.ts';
import { optionsCheck } from '../options/option-check.ts';
import { type FilterOptions, filterOf } from '../read/filter-options.ts';

const ERASURE = proto.ErasureServiceDefinition;

/**
 * Selects the events that satisfy all given options. A selector must specify `ids`, a namespace, a type or a tag. A key
 * whose value is undefined or empty is refused, because ignoring it would erase more.
 */
export interface ErasureSelector extends Omit<FilterOptions, 'skipDotted'> {
  /** Up to 10,000 event ids, as 25 digits or `counter.actor`. */
  readonly ids?: readonly string[] | undefined;
}

export interface EraseOptions extends CallOptions {
  /** Erase by a derived tag even if some events cannot be checked for it. Default: reject with MIGRATION_NEEDED. */
  readonly accept?: boolean | undefined;
  /** Only count the events. */
  readonly dryRun?: boolean | undefined;
  /**
   * If more events match, not counting their copies, the call erases nothing and rejects with CONDITION_FAILED. This
   * also applies to a dry run.
   */
  readonly maxEvents?: number | undefined;
  /** Stored with the erasure and logged, so it must not hold personal data. At most 1,024 bytes. */
  readonly reason?: string | undefined;
}

/** One replica's progress in removing the events of an erasure from its files. */
export interface ReplicaPurge {
  readonly actorId: number;
  /** A `pending` replica has not received the erasure yet. A `hidden` one still has the events in its files. */
  readonly state: 'unreachable' | 'pending' | 'hidden' | 'purged';
  /** The number of log bytes that the replica's running purge has read or rewritten. */
  readonly processedBytes: number;
  /** Why the purge is delayed, such as a full disk. Empty if it is not delayed. */
  readonly problem: string;
  /** The time until the purge starts, if the node's `--purge-delay` postpones it. */
  readonly startsInMs?: number;
}

/** The progress of an erasure in the continuous backup. */
export interface BackupPurge {
  readonly url: string;
  /**
   * A `pending` erasure is incomplete or not uploaded yet. Restores apply a `hidden` one, but the bytes are still in
   * the bucket.
   */
  readonly state: 'pending' | 'hidden' | 'purged';
}

export interface PurgedOptions extends CallOptions {
  /** Called after each poll, about four times a second. */
  readonly onProgress?: ((replicas: readonly ReplicaPurge[]) => void) | undefined;
}

const TERM = orSingle(checkRestriction);
const ITEM_CHECKS = { glob: TERM, subtree: TERM, templates: TERM, types: TERM, tags: TERM };
const SELECTOR_CHECKS: TermChecks<ErasureSelector> = {
  ids: TERM,
  ...ITEM_CHECKS,
  anyOf: itemsWith({ ...ITEM_CHECKS, globs: TERM, subtrees: TERM }),
  where: TERM,
  exclude: orSingle(checkExclusions),
  ignoreCase: optionOfType('boolean'),
};

const checkEraseOptions = optionsCheck<EraseOptions>({
  accept: 'boolean',
  dryRun: 'boolean',
  maxEvents: 'number',
  reason: 'string',
  signal: 'signal',
});
const checkPurgedOptions = optionsCheck<PurgedOptions>({ onProgress: 'function', signal: 'signal' });

/** An erasure, or the result of a dry run. */
export class Erasure {
  /** Increases with each erasure of the stream. It is 0 in a dry run. */
  readonly id: number;
  /** Undefined in a dry run. */
  readonly time: Date | undefined;
  /** The number of selected events. `erase()` includes those that only the backup held, and `erasures()` does not. */
  readonly events: number;
  /** The number of copies of those events: parked copies, dead letters and due copies of scheduled events. */
  readonly copies: number;
  /** The name of the account that requested the erasure. */
  readonly account: string;
  readonly reason: string;
  /** False in a dry run, and if the erasure is still running or was interrupted. If it was interrupted, repeat it. */
  readonly complete: boolean;
  readonly #context: ClientContext;
  readonly #incarnation: string;
  readonly #lastIndex: number;

  /** @internal */
  constructor(context: ClientContext, incarnation: string, erasure: proto.Erasure) {
    this.id = erasure.id;
    this.time = erasure.id === 0 ? undefined : new Date(erasure.timeMs);
    this.events = erasure.events;
    this.copies = erasure.copies;
    this.account = erasure.account;
    this.reason = erasure.reason;
    this.complete = erasure.complete;
    this.#context = context;
    this.#incarnation = incarnation;
    this.#lastIndex = erasure.lastIndex;
  }

  /** Asks every replica for its progress. */
  async progress(options: CallOptions = {}): Promise<ReplicaPurge[]> {
    return this.progressIn(await this.poll(options));
  }

  /** Resolves to undefined if the cluster has no continuous backup. */
  async backupProgress(options: CallOptions = {}): Promise<BackupPurge | undefined> {
    return this.backupIn(await this.poll(options));
  }

  /** @internal */
  backupIn({ backup }: proto.GetPurgeProgressResponse): BackupPurge | undefined {
    if (backup === undefined) return undefined;
    const { url, hiddenThrough, purgedThrough } = backup;
    // An incomplete erasure may have left events in the backup, however far its own records are purged.
    if (!this.complete) return { url, state: 'pending' };
    const unpurged = hiddenThrough >= this.#lastIndex ? 'hidden' : 'pending';
    return { url, state: purgedThrough >= this.#lastIndex ? 'purged' : unpurged };
  }

  /** @internal Asks every replica how far it has purged. One report covers all erasures of the stream. */
  async poll(options: CallOptions = {}): Promise<proto.GetPurgeProgressResponse> {
    if (this.id === 0) throw invalidArgument('a dry run erases nothing, so there is no purge to wait for');
    const context = this.#context;
    const request = { stream: context.stream, incarnation: this.#incarnation };
    return await callWithRetry(context, ERASURE, 'getPurgeProgress', request, {
      signal: signalOf(options),
    });
  }

  /** @internal */
  progressIn({ replicas }: proto.GetPurgeProgressResponse): ReplicaPurge[] {
    return replicas.map(({ actorId, reachable, hiddenThrough, purgedThrough, processedBytes, problem, startsInMs }) => {
      if (purgedThrough >= this.#lastIndex) return { actorId, state: 'purged', processedBytes: 0, problem: '' };
      const state = hiddenThrough >= this.#lastIndex ? 'hidden' : 'pending';
      return {
        actorId,
        state: reachable ? state : 'unreachable',
        processedBytes,
        problem,
        ...(startsInMs && { startsInMs }),
      };
    });
  }

  /**
   * Resolves once every replica has removed the events from its files, and restores from the continuous backup leave
   * them out. It keeps waiting for a replica that is down, so pass a signal to limit the wait. If the cluster has a
   * continuous backup and the erasure is not {@link complete}, it rejects with OUTCOME_UNKNOWN.
   *
   * @example
   * await erasure.purged({ signal: AbortSignal.timeout(600_000) });
   */
  async purged(options: PurgedOptions = {}): Promise<void> {
    const signal = signalOf(options, checkPurgedOptions);
    for (;;) {
      const report = await this.poll({ signal });
      // The selector is never stored, so no wait would erase the events that only the backup holds.
      if (report.backup !== undefined && !this.complete)
        throw new FlotillaError(
          'OUTCOME_UNKNOWN',
          `erasure ${this.id} may have missed events in the backup, because it is incomplete; repeat it`,
        );
      const replicas = this.progressIn(report);
      warnIfRejected('onProgress', options.onProgress?.(replicas));
      if (replicas.every(({ state }) => state === 'purged')) return;
      await pause(LIMITS.purgePollMs, [signal, this.#context.closing]);
      throwIfAborted(signal);
    }
  }
}

/** The events that a selector covers only with tags that they cannot be given. */
export interface MissedEvents {
  /** The kinds of event that were searched. */
  readonly templates: string[];
  /** These fail their definition. */
  readonly invalidIds: readonly string[];
  /** Only copies of these are left, which an erasure finds by the original's id. */
  readonly expiredIds: readonly string[];
}

/** `findMissed` runs once the request is known to be valid. */
export async function erase(
  context: ClientContext,
  selector: ErasureSelector,
  options: EraseOptions,
  findMissed?: (signal: AbortSignal | undefined) => Promise<MissedEvents>,
): Promise<Erasure> {
  checkSelection(selector, SELECTOR_CHECKS, 'selector');
  const signal = signalOf(options, checkEraseOptions);
  const selection = { ids: [selector.ids ?? []].flat(), filter: filterOf(selector) };
  compileErasureSelector(selection);
  const { dryRun = false, reason = '', maxEvents } = options;
  ERASURE_CHECKS.maxEvents(maxEvents, 'maxEvents');
  const limit = maxEvents === undefined ? undefined : ({ $case: 'maxEvents', value: maxEvents } as const);
  const missed = await findMissed?.(signal);
  const request = {
    stream: context.stream,
    incarnation: context.incarnation.first,
    reason,
    dryRun,
    limit,
    allowUntagged: options.accept === true,
    checkedTemplates: missed?.templates ?? [],
    ...selection,
  };
  const send = (each: proto.EraseRequest) => callWithRetry(context, ERASURE, 'erase', each, { signal });
  const { erasure, incarnation } = await (missed ? sendWithIds(send, request, missed) : send(request));
  return new Erasure(context, incarnation, present(erasure, 'the response has no erasure'));
}

/** A request cannot select by a filter or by ids, so this takes two erasures. Purging the second purges both. */
async function sendWithIds(
  send: (request: proto.EraseRequest) => Promise<proto.EraseResponse>,
  request: proto.EraseRequest,
  { invalidIds, expiredIds }: MissedEvents,
): Promise<proto.EraseResponse> {
  const ids = [...invalidIds, ...expiredIds];
  if (ids.length === 0) return await send(request);
  const erasureIn = ({ erasure }: proto.EraseResponse) => present(erasure, 'the response has no erasure');
  const { limit, dryRun } = request;
  const unlimited = { ...request, limit: undefined };
  if (limit)
    requireAtMost(limit.value, erasureIn(await send({ ...unlimited, dryRun: true })).events + invalidIds.length);
  const filtered = await send({ ...request, limit: limit && { ...limit, value: limit.value - invalidIds.length } });
  const first = erasureIn(filtered);
  const response = await send({ ...unlimited, ids, filter: filterOf({}) }).catch((cause: unknown) => {
    if (dryRun) throw cause;
    throw new FlotillaError('OUTCOME_UNKNOWN', `the erasure was interrupted; repeat it: ${messageOf(cause)}`, {
      cause,
    });
  });
  const last = erasureIn(response);
  // An added tag can outlast its event, in which case both dry runs count the copies.
  const overlap = dryRun && expiredIds.length > 0 ? erasureIn(await send({ ...unlimited, ids })).copies : 0;
  return {
    ...response,
    erasure: { ...last, events: first.events + last.events, copies: first.copies + last.copies - overlap },
  };
}

export async function* erasuresOf(
  context: ClientContext,
  options: CallOptions,
): AsyncGenerator<Erasure, void, undefined> {
  const signal = signalOf(options);
  for (let before = 0, hasMore = true; hasMore;) {
    const page = await callWithRetry(context, ERASURE, 'listErasures', { stream: context.stream, before }, { signal });
    for (const erasure of page.erasures) yield new Erasure(context, page.incarnation, erasure);
    before = page.erasures.at(-1)?.id ?? 0;
    hasMore = page.more;
  }
}

/** Erased events of a stream, for `restoreFrom` and `restoreInto`. */
export interface ErasedRanges {
  readonly incarnation: string;
  /** Inclusive ranges of event counters. */
  readonly ranges: readonly (readonly [first: number, last: number])[];
  /** Set if the stream was restored or recovered. The entry also applies to the events that it shares with these. */
  readonly ancestors?: readonly StreamAncestor[];
  /** Retention had deleted the events up to this counter, so the erasure did not search them. Absent if unknown. */
  readonly expiredThrough?: number;
  /** Set on the last entry if retention has deleted the records of earlier erasures. */
  readonly incomplete?: true;
}

export async function* exportErasures(
  context: ClientContext,
  options: CallOptions,
): AsyncGenerator<ErasedRanges, void, undefined> {
  const signal = signalOf(options);
  let request = { stream: context.stream, incarnation: '', from: 0 };
  do {
    const { incarnation, deltas, next, removed, ancestry, expiredThrough } = await callWithRetry(
      context,
      ERASURE,
      'exportErasures',
      request,
      {
        signal,
      },
    );
    if (removed) yield { incarnation, ranges: [], incomplete: true, ...ancestorsIn(ancestry) };
    else if (deltas.length > 0 || expiredThrough > 0)
      yield {
        incarnation,
        ranges: [...CounterSet.decode(deltas).ranges()],
        expiredThrough,
        ...ancestorsIn(ancestry),
      };
    request = { stream: context.stream, incarnation, from: next };
  } while (request.from > 0);
}
