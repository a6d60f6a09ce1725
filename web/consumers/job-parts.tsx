/** The columns and actions that all tables of jobs share. */

import type { VNode } from 'preact';
import { api, dataOf } from '../api/client.ts';
import type { JobInfo, Named } from '../api/types.ts';
import { ActionButton, ConfirmButton } from '../ui/dialog.tsx';
import { formatDuration, NO_VALUE, shortId } from '../ui/format.ts';
import { Status } from '../ui/layout.tsx';
import type { Column } from '../ui/table.tsx';
import { outcomeOf } from './job-outcomes.ts';

const JOBS = '/v1/streams/{stream}/groups/{name}/jobs';

const STATES = {
  running: { tone: 'good', label: 'Running' },
  retrying: { tone: 'bad', label: 'Retrying' },
  declined: { tone: 'warning', label: 'Declined' },
  waiting: { tone: 'neutral', label: 'Waiting' },
  scheduled: { tone: 'info', label: 'Scheduled' },
  parked: { tone: 'bad', label: 'Parked' },
  missed: { tone: 'warning', label: 'Missed' },
  cancelled: { tone: 'neutral', label: 'Cancelled' },
  finished: { tone: 'good', label: 'Finished' },
} as const;

export const STATE_COLUMN: Column<JobInfo> = {
  title: 'State',
  cell: (job) => (
    <>
      <Status {...STATES[job.state]} />
      <small class="clip">{detailOf(job)}</small>
    </>
  ),
};

export const ATTEMPT_COLUMN: Column<JobInfo> = {
  title: 'Attempt',
  class: 'number',
  cell: ({ state, attempt, reason }) => {
    if (state === 'cancelled' || state === 'finished') return NO_VALUE;
    return state === 'running' || state === 'parked' || reason === 'parked' ? attempt : `${attempt} (next)`;
  },
};

export const ERROR_COLUMN: Column<JobInfo> = {
  title: 'Last error',
  class: 'fill',
  cell: ({ lastError }) => <span class="error-text">{lastError}</span>,
};

function detailOf({ state, reason, consumer, nextTry }: JobInfo): string {
  if (state === 'running') return consumer;
  if (state === 'declined') return 'No consumer knows it';
  if (reason === 'parked') return 'Parked, holds its key';
  if (reason === 'rate-limit') return 'Rate limit reached';
  if (reason === 'tenant-limit') return 'Tenant limit';
  if (reason === 'paused') return 'The group is paused';
  const leftMs = nextTry === undefined ? 0 : Date.parse(nextTry) - Date.now();
  if (reason === 'postponed' && leftMs > 0) return `Postponed for ${formatDuration(leftMs)}`;
  if (leftMs > 0) return `${state === 'scheduled' ? 'Due' : 'Next try'} in ${formatDuration(leftMs)}`;
  return reason === undefined ? '' : 'Waiting for a consumer';
}

/** `holds` is the consumer group's `holdOnPark`, if it is known. */
export function JobActions({ path, job, holds }: { path: Named; job: JobInfo; holds?: boolean }): VNode {
  const { id, state, reason, nextTry } = job;
  const params = { path, query: { id: [id] } };
  const retry = async (): Promise<string> => {
    const { count } = await dataOf(api.POST(`${JOBS}/retry`, { params }));
    return outcomeOf('Retrying', count, path, [id]);
  };
  const park = async (): Promise<string> => {
    const { count } = await dataOf(api.POST(`${JOBS}/park`, { params }));
    return count > 0 ? `Parked event ${shortId(id)}` : outcomeOf('Parked', count, path, [id]);
  };
  const cancel = async (): Promise<string> => {
    const result = await dataOf(api.POST(`${JOBS}/{id}/cancel`, { params: { path: { ...path, id } } }));
    return result.state === 'cancelled'
      ? `Cancelled job ${shortId(id)}`
      : `Nothing was changed, because job ${shortId(id)} is ${result.state}`;
  };
  const isOpen = state !== 'cancelled' && state !== 'finished';
  const isDelayed = isOpen && state !== 'scheduled' && nextTry !== undefined;
  const later = holds === undefined ? '' : ` and ${holds ? 'holds' : 'continues with'} the later ones`;
  return (
    <>
      {(isDelayed || state === 'declined') && <ActionButton label="Retry now" run={retry} />}
      {job.copyId !== undefined && <ActionButton label="Replay" run={() => replay(path, id, job.copyId ?? '')} />}
      {(state === 'retrying' || (reason !== undefined && reason !== 'parked')) && (
        <ConfirmButton label="Park" title={`Park event ${shortId(id)}`} variant="danger" run={park}>
          <p>
            {path.name} stops retrying this event{later}. You can replay it from the parked events.
          </p>
        </ConfirmButton>
      )}
      {isOpen && (
        <ConfirmButton
          label="Cancel job"
          dismiss="Keep job"
          title={`Cancel job ${shortId(id)}`}
          variant="danger"
          run={cancel}
        >
          <p>
            {path.name} does not deliver this event again. A running handler is aborted, and its result is not stored.
          </p>
        </ConfirmButton>
      )}
    </>
  );
}

async function replay(path: Named, id: string, copyId: string): Promise<string> {
  const params = { path, query: { copyId: [copyId] } };
  const { count } = await dataOf(api.POST('/v1/streams/{stream}/groups/{name}/parked/replay', { params }));
  return outcomeOf('Replayed', count, path, [id]);
}
