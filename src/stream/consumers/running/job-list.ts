import { withTimeout } from '../../../async/index.ts';
import { FlotillaError, LIMITS } from '../../../base/index.ts';
import { type Event, parkedEventOf, tagOfKey } from '../../../event/index.ts';
import { type ConsumerGroup, type CounterRange, isIn, without } from '../../../state-machines/stream/index.ts';
import { keyFilter, openFilter } from '../base/group-filters.ts';
import { type IsVisible, infoOf, type Job } from '../base/jobs.ts';
import type { OpenEvent } from '../base/open-event.ts';
import { parkedNamespaces } from '../base/parked.ts';
import { scanToCount } from '../base/tally.ts';
import type { RunnerParts } from '../reading/working-set.ts';
import { waitReasonOf } from './wait-reason.ts';

interface JobSource extends RunnerParts {
  /** The consumer group's current state. */
  readonly group: ConsumerGroup;
  readonly limit: number;
  readonly isVisible: IsVisible;
}

export type Status = Pick<Job, 'state' | 'attempt' | 'lastError' | 'nextTryMs' | 'consumer' | 'reason'>;

/** A job whose waiting events are being counted. */
interface Entry {
  readonly job: Omit<Job, 'behind' | 'behindComplete'>;
  readonly key: string;
  behind: number;
  /** The parts of the log that `behind` does not cover yet. */
  unread: readonly CounterRange[];
}

/** Lists the parked events that hold keys, then failed and postponed jobs, running jobs, and throttled events. */
export async function listJobs(source: JobSource): Promise<Job[]> {
  const parked = await parkedEntries(source);
  const entries = parked.concat(openEntries(source, source.limit - parked.length));
  const waiting = entries.filter(({ job, unread }) => job.state !== 'running' && unread.length > 0);
  if (waiting.length > 0) await withTimeout(LIMITS.backlogWaitMs, countUnread(source, waiting), source.clock);
  return entries.map(({ job, behind, unread }) => ({ ...job, behind, behindComplete: unread.length === 0 }));
}

async function parkedEntries(source: JobSource): Promise<Entry[]> {
  const { dispatcher, log, group, limit, isVisible } = source;
  const copies = dispatcher.lanes.parkedHolds?.firstCopies() ?? [];
  const first = copies[0];
  const last = copies.at(-1);
  const wanted = new Set(copies);
  const entries: Entry[] = [];
  if (first === undefined || last === undefined) return entries;
  await scanToCount(log, { namespaces: parkedNamespaces(group.name) }, [first, last], ({ events }) => {
    for (const { event, attempts, reason } of events.filter(({ id }) => wanted.has(id.counter)).map(parkedEventOf)) {
      if (entries.length === limit || !isVisible(event)) continue;
      const status = { attempt: attempts, lastError: reason, nextTryMs: 0, consumer: '' };
      entries.push(entryOf(source, event, { state: 'waiting', reason: 'parked', ...status }));
    }
    return entries.length < limit;
  });
  return entries;
}

function openEntries(source: JobSource, limit: number): Entry[] {
  const { leases, dispatcher, workingSet, isVisible } = source;
  const isThrottled = dispatcher.throttledCount > 0;
  const isListed = (open: OpenEvent): boolean => needsAttention(open) || dispatcher.turns?.limitOf(open) !== undefined;
  const queued = dispatcher.ready().filter((open) => isThrottled || isListed(open));
  const rankOf = (open: OpenEvent): number => (needsAttention(open) ? 0 : open.lease === undefined ? 2 : 1);
  return [...leases.all(), ...workingSet.backoffs.all(), ...queued]
    .filter((open) => !open.isErased && isVisible(open))
    .sort((one, other) => rankOf(one) - rankOf(other) || one.counter - other.counter)
    .slice(0, limit)
    .map((open) => entryOf(source, open.event, statusOf(source, source.group, open), open));
}

function needsAttention({ history, lease, state }: OpenEvent): boolean {
  if (history === undefined) return false;
  if (history.failures > 0 || state === 'backoff') return true;
  return lease === undefined && (history.isPostponed || history.declinedBy !== undefined);
}

export function statusOf(source: RunnerParts, group: ConsumerGroup, open: OpenEvent): Status {
  const { clock } = source;
  const { attempt, history, lease } = open;
  const common = { attempt, lastError: history?.lastError ?? '', nextTryMs: 0, consumer: '' };
  // A worker holds a job back while its handler for an earlier attempt hangs.
  const isUnstarted = lease?.isStarted === false && lease.member.port.kind === 'tracking';
  if (lease !== undefined && !(isUnstarted && history?.lastMember === lease.member))
    return { state: 'running', ...common, consumer: lease.member.port.name || lease.member.port.address };
  if (history?.declinedBy !== undefined && source.dispatcher.areAll(history.declinedBy))
    return { state: 'declined', reason: 'consumer', ...common };
  const state = needsAttention(open) && history?.isPostponed !== true ? 'retrying' : 'waiting';
  if (history !== undefined && open.state === 'backoff') {
    const nextTryMs = Math.round(clock.utcMs() + history.retryAtMs - clock.nowMs());
    return { state, reason: history.isPostponed ? 'postponed' : 'backoff', ...common, nextTryMs };
  }
  return { state, reason: waitReasonOf(source, group, open), ...common };
}

function entryOf({ dispatcher, workingSet, group }: JobSource, event: Event, status: Status, own?: OpenEvent): Entry {
  const isOrdered = group.settings.order !== 'none';
  const key = isOrdered ? dispatcher.lanes.keyOf(event) : '';
  const job = { ...infoOf(event, group, status), key: tagOfKey(key) ?? key };
  if (!isOrdered) return { job, key, behind: 0, unread: [] };
  let behind = 0;
  for (let open = dispatcher.lanes.get(key)?.first; open !== undefined; open = open.behind)
    if (open.state === 'waiting' && open.key !== own?.key && !open.isCancelled) behind++;
  return { job, key, behind, unread: workingSet.readAhead.unreadOf(event) };
}

/** Adds the events that are only in the log, as far as time allows and the log can be read. */
async function countUnread({ log, group, dispatcher, clock }: JobSource, entries: Entry[]): Promise<void> {
  const untilMs = clock.nowMs() + LIMITS.backlogWaitMs;
  for (const entry of entries) {
    if (clock.nowMs() >= untilMs) return;
    const { key } = entry;
    const unread = without(entry.unread, group.cancelled ?? []);
    const filter =
      group.settings.order === 'all' ? openFilter(group) : keyFilter(group, dispatcher.lanes.ordering, key);
    const range = [unread[0]?.[0] ?? 0, unread.at(-1)?.[1] ?? 0] as const;
    await scanToCount(log, filter, range, ({ events, through }) => {
      entry.behind += events.filter(({ id }) => isIn(unread, id.counter)).length;
      if (through >= range[1]) entry.unread = [];
      return clock.nowMs() < untilMs;
    }).catch((error: unknown) => {
      if (!(error instanceof FlotillaError)) throw error;
    });
  }
}
