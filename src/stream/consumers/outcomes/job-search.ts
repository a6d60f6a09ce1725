import type { JobState } from '../../../base/index.ts';
import {
  ANY_NAMESPACE,
  cancelledGenerationsOf,
  type Event,
  type EventId,
  formatEventId,
  isDueNamespace,
  type ParkedEvent,
  parkedEventOf,
} from '../../../event/index.ts';
import type { Clock } from '../../../raft-group/index.ts';
import { type ConsumerGroup, isIn, isWholeFilter, spansOf, wholeFilter } from '../../../state-machines/stream/index.ts';
import { firstOf } from '../../base/stream-group.ts';
import { childrenOf } from '../../lookup/descendants.ts';
import type { QueuedEvent } from '../../lookup/due-copies.ts';
import { findUnlinkedCopy } from '../../schedule/find-due-copy.ts';
import { PendingEvents } from '../../schedule/pending-events.ts';
import { cancelledNamespace, generationOf } from '../base/cancel-marker.ts';
import { DeliveryHistory } from '../base/delivery-history.ts';
import { groupFilter, ownFilter } from '../base/group-filters.ts';
import { infoOf, type JobInfo } from '../base/jobs.ts';
import { linksSeenBy, outcomesIn, selectedBy, withTagHistory } from '../base/ledger-filter.ts';
import { parkedNamespaces } from '../base/parked.ts';
import { isUnsettled } from '../base/single-event.ts';
import type { Status } from '../running/job-list.ts';
import type { ConsumersContext } from '../running/local-groups.ts';

/** A job can have several places in the log: the event or its due copy, and parked copies. */
export interface FoundJob {
  readonly info: JobInfo;
  /** The counters at which the job is unsettled, being replayed or missed. */
  readonly open: readonly number[];
  /** The counters of its copies that are parked. */
  readonly parked: readonly number[];
}

interface Places {
  /** Undefined if it is not retained or not selected. */
  readonly own: QueuedEvent | undefined;
  readonly copies: readonly ParkedEvent[];
  /** Whether it was cancelled in this generation, or while it was scheduled. */
  readonly isCancelled: boolean;
}

type StateAt = (counter: number) => ConsumerGroup;

const AT_REST = { attempt: 0, lastError: '', nextTryMs: 0, consumer: '' };

/**
 * Finds a job on the leader, with a number of reads that does not depend on the backlog. Returns undefined unless the
 * consumer group selects the event, has a parked copy of it, or is still running it under an earlier filter.
 */
export async function findJob(context: ConsumersContext, name: string, id: EventId): Promise<FoundJob | undefined> {
  const state = context.groups.stateOf(name);
  const found = await findInLog(context, state, id);
  const runner = context.groups.get(name)?.runner;
  const carried = found === undefined ? runner?.carriedJob(id.counter) : undefined;
  const status = carried && runner?.statusOf(state, id.counter);
  if (status === undefined || carried?.event.id.actor !== id.actor) return found;
  return { info: infoOf(carried.event, state, status), open: [carried.key], parked: [] };
}

async function findInLog(context: ConsumersContext, before: ConsumerGroup, id: EventId): Promise<FoundJob | undefined> {
  const { name, settings, ledger, droppedMissed = [] } = before;
  const { log, events, singles, clock, groups } = context;
  const local = groups.of(before);
  const { group } = log;
  const stored = await singles.at(withTagHistory(ownFilter(settings.filter), ledger, ...droppedMissed), id.counter);
  const original = stored?.id.actor === id.actor && !isDueNamespace(stored.namespace) ? stored : undefined;
  const schedule = new PendingEvents({ ...log, events }, log.slices);
  const { cancelledScheduled = [] } = group.state.machine.groups.get(name) ?? {};
  const isPending = isScheduled(original) && (await schedule.has([original?.deliverAt ?? 0, id.counter]));
  // A job leaves the memory when its outcome is committed, so the state must then include that commit.
  const known = local.runner?.statusOf(before, id.counter);
  await group.state.reached(group.commitIndex);
  const stateAt = groups.lookupOf(name);
  // A removal settles the jobs that it loses, so an event that was read before it would look finished.
  if (original !== undefined && id.counter < firstOf(group).firstCounter)
    return await findInLog(context, stateAt(0), id);
  const state = stateAt(id.counter);
  if (isPending && original !== undefined) {
    const status = { ...AT_REST, state: 'scheduled', attempt: 1, nextTryMs: original.deliverAt ?? 0 } as const;
    const isCancelled = isIn(cancelledScheduled, id.counter);
    return {
      info: infoOf(original, state, isCancelled ? { ...AT_REST, state: 'cancelled' } : status),
      open: [],
      parked: [],
    };
  }
  const places = await placesOf(context, state, id, original);
  const event = original ?? places.copies.at(-1)?.event ?? (places.own && { ...places.own, id });
  if (event === undefined) return undefined;
  const { status, ...counters } = classify(places, stateAt, known, clock);
  if (status.state === 'finished' && mayHavePassed(state, places, original)) return undefined;
  const isReady = (status.state === 'waiting' || status.state === 'retrying') && status.reason === undefined;
  const reason = isReady && { reason: local.waitReasonOf(before, event) };
  return { info: infoOf(event, state, { ...status, ...reason }), ...counters };
}

/** Whether the event may have got its tags only after the consumer group had passed it, and so never ran. */
function mayHavePassed(state: ConsumerGroup, { own, copies }: Places, original: QueuedEvent | undefined): boolean {
  const job = own ?? original;
  if (job?.tagHistory === undefined || copies.length > 0) return false;
  // It may have run under an earlier filter. A span without terms covers it whether or not it had the tags.
  const entries = spansOf(state.ledger?.entries ?? []).filter(({ patterns }) => patterns && isWholeFilter(patterns));
  if (own !== undefined && outcomesIn({ entries })(own) === 'settled') return false;
  // Without `own`, the due copy lacks the tags of its original, so no link made it run.
  const links = own ? linksSeenBy(state, Number.POSITIVE_INFINITY) : { generation: 0, after: 0, through: 0 };
  return !selectedBy({ ...wholeFilter(state.settings.filter), links })(job);
}

/** Tests whether a child of a job in some namespace is a copy of it, or the marker of its cancellation. */
export function placesIn({ name }: ConsumerGroup): (namespace: string) => boolean {
  const parked = parkedNamespaces(name);
  return (namespace) =>
    isDueNamespace(namespace) || parked.matches(namespace) || namespace === cancelledNamespace(name);
}

async function placesOf(
  context: ConsumersContext,
  state: ConsumerGroup,
  id: EventId,
  original?: Event,
): Promise<Places> {
  const { log, singles } = context;
  const markers = cancelledNamespace(state.name);
  const copies: ParkedEvent[] = [];
  let due: number | undefined;
  let isCancelled = false;
  const eventAt = (counter: number): Promise<Event | undefined> => singles.at({ namespaces: ANY_NAMESPACE }, counter);
  for (const child of await childrenOf({ ...log, eventAt }, id, placesIn(state))) {
    if (isDueNamespace(child.namespace)) due = child.id.counter;
    else {
      const event = await eventAt(child.id.counter);
      if (event?.namespace === markers) isCancelled ||= generationOf(event) === state.generation;
      else if (event !== undefined) copies.push(parkedEventOf(event));
    }
  }
  if (original !== undefined && !isScheduled(original)) return { own: original, copies, isCancelled };
  if (original !== undefined || id.counter < firstOf(log.group).firstCounter)
    due ??= (await findUnlinkedCopy(log, id, original))?.id.counter;
  const filter = withTagHistory(groupFilter(state.settings.filter), state.ledger, ...(state.droppedMissed ?? []));
  const own = due === undefined ? undefined : await singles.at(filter, due);
  const copy = due === undefined ? undefined : await eventAt(due);
  isCancelled ||= original !== undefined && due === undefined;
  isCancelled ||= copy !== undefined && cancelledGenerationsOf(copy).includes(state.generation);
  return { own: own?.original?.id.actor === id.actor ? own : undefined, copies, isCancelled };
}

function classify(
  { own, copies, isCancelled }: Places,
  stateAt: StateAt,
  known: Status | undefined,
  clock: Clock,
): Pick<FoundJob, 'open' | 'parked'> & { readonly status: Omit<JobInfo, 'id' | 'namespace' | 'type'> } {
  const { ledger, replays, unparked, cancelled = [] } = stateAt(0);
  const at = own?.id.counter ?? 0;
  const outcome = own === undefined || isIn(cancelled, at) ? 'settled' : outcomesIn(ledger)(own);
  const replaying = copies.map(({ copyId }) => copyId.counter).filter((copy) => isIn(replays, copy));
  const waiting = [
    ...(own && isUnsettled(stateAt(at), own) ? [at] : []),
    ...replaying.filter((copy) => !isIn(cancelled, copy)),
  ];
  const parked = copies.filter(({ copyId }) => !isIn(unparked, copyId.counter));
  const open = outcome === 'missed' ? [at, ...waiting] : waiting;
  const counters = { open, parked: parked.map(({ copyId }) => copyId.counter) };
  const next = waiting[0];
  const copy = parked.at(-1);
  if (next !== undefined) return { status: known ?? storedStatus(stateAt(next), clock), ...counters };
  if (copy !== undefined) {
    const failure = { attempt: copy.attempts, lastError: copy.reason, copyId: formatEventId(copy.copyId) };
    return { status: { ...AT_REST, state: 'parked', ...failure }, ...counters };
  }
  const isEnded = isCancelled || isDropped(stateAt(0), own, copies);
  const state: JobState = open.length > 0 ? 'missed' : isEnded ? 'cancelled' : 'finished';
  return { status: { ...AT_REST, state, attempt: state === 'missed' ? 1 : 0 }, ...counters };
}

/** A job that was parked, replayed or moved several times ends as its last copy does. */
function isDropped(state: ConsumerGroup, own: Places['own'], copies: Places['copies']): boolean {
  const { dropped = [], droppedMissed = [] } = state;
  const last = copies.at(-1);
  if (last !== undefined && isIn(dropped, last.copyId.counter)) return true;
  return own !== undefined && droppedMissed.some((ledger) => outcomesIn(ledger)(own) === 'missed');
}

function storedStatus({ failed: [failure] }: ConsumerGroup, clock: Clock): Status {
  if (failure === undefined) return { ...AT_REST, state: 'waiting', attempt: 1 };
  const { failures, isPostponed, retryAtMs } = DeliveryHistory.from(failure, clock);
  const status = { ...AT_REST, state: failures > 0 ? 'retrying' : 'waiting', attempt: failures + 1 } as const;
  const leftMs = retryAtMs - clock.nowMs();
  if (leftMs <= 0) return status;
  return { ...status, reason: isPostponed ? 'postponed' : 'backoff', nextTryMs: Math.round(clock.utcMs() + leftMs) };
}

function isScheduled(event: Event | undefined): boolean {
  return event?.deliverAt !== undefined && event.deliverAt > event.timestampMs;
}
