import type { VNode } from 'preact';
import { useRights } from '../access/session.js';
import { api, dataOf } from '../api/client.js';
import type { Job, Named, Webhook } from '../api/types.js';
import { EventLink } from '../events/event-table.js';
import { Namespace } from '../events/namespace.js';
import { POLL_MS, useQuery } from '../state/query.js';
import { ActionButton, FormButton } from '../ui/dialog.js';
import { Empty, Loaded } from '../ui/feedback.js';
import { formatCount, formatDuration, plural, shortId } from '../ui/format.js';
import { Card, Status } from '../ui/layout.js';
import { type Column, Table } from '../ui/table.js';

const JOBS = '/v1/streams/{stream}/groups/{name}/jobs';
const SHOWN = 25;

const STATES = {
  running: { tone: 'good', label: 'Running' },
  retrying: { tone: 'bad', label: 'Retrying' },
  declined: { tone: 'warning', label: 'Declined' },
  waiting: { tone: 'neutral', label: 'Waiting' },
} as const;

const COLUMNS: readonly Column<Job>[] = [
  { title: 'Event', cell: ({ id }) => <EventLink id={id} /> },
  { title: 'Namespace', class: 'namespace', cell: ({ namespace }) => <Namespace name={namespace} /> },
  {
    title: 'State',
    cell: (job) => (
      <>
        <Status {...STATES[job.state]} />
        <small class="clip">{detailOf(job)}</small>
      </>
    ),
  },
  {
    title: 'Attempt',
    class: 'number',
    cell: ({ state, attempt, reason }) => (state === 'running' || reason === 'parked' ? attempt : `${attempt} (next)`),
  },
  {
    title: 'Behind it',
    cell: ({ key, behind, behindComplete }) => (
      <>
        {`${formatCount(behind)}${behindComplete ? '' : '+'}`}
        <small class="clip" title={key}>
          {key && `Key ${key}`}
        </small>
      </>
    ),
  },
  { title: 'Last error', class: 'fill', cell: ({ lastError }) => <span class="error-text">{lastError}</span> },
];

function detailOf({ state, reason, consumer, nextTry }: Job): string {
  if (state === 'running') return consumer;
  if (state === 'declined') return 'No consumer knows it';
  if (reason === 'parked') return 'Parked, holds its key';
  if (reason === 'rate-limit') return 'Rate limit reached';
  if (reason === 'paused') return 'The group is paused';
  const leftMs = nextTry === undefined ? 0 : Date.parse(nextTry) - Date.now();
  if (reason === 'postponed' && leftMs > 0) return `Postponed for ${formatDuration(leftMs)}`;
  return leftMs > 0 ? `Next try in ${formatDuration(leftMs)}` : 'Waiting for a consumer';
}

function subtitleOf(jobs: readonly Job[], order: Webhook['order'], mayRetry: boolean): string {
  const waiting = order === 'all' ? 'All later events' : 'Later events with the same ordering key';
  const isBlocking = order !== 'none' && jobs.some(({ state }) => state === 'retrying' || state === 'declined');
  const sentences = [
    jobs.length > SHOWN && `The first ${SHOWN}, failures first.`,
    isBlocking && `${waiting} wait behind a failing one, and count in the backlog.`,
    jobs.some(({ state }) => state === 'declined') &&
      'A declined event needs a newer consumer, or after a rollback a narrower filter.',
    jobs.some(({ reason }) => reason === 'parked') && 'To free a held key, replay or drop its parked event below.',
    mayRetry && 'Retry now uses up an attempt.',
  ];
  return sentences.filter(Boolean).join(' ');
}

interface JobsProps {
  readonly path: Named;
  readonly order: Webhook['order'];
  readonly holdOnPark?: boolean | undefined;
}

/** The running and failing events of a consumer group or webhook. */
export function JobsCard({ path, order, holdOnPark = false }: JobsProps): VNode {
  const mayManage = useRights().group('manage', path.stream, path.name);
  const params = { path, query: { limit: SHOWN + 1 } };
  const query = useQuery([path], async (signal) => (await dataOf(api.GET(JOBS, { params, signal }))).jobs, POLL_MS);
  const retry = async (id?: string[]): Promise<string> => {
    const { count } = await dataOf(api.POST(`${JOBS}/retry`, { params: { path, query: { id } } }));
    return `Retrying ${plural(count, 'event')}`;
  };
  const actions: Column<Job> = {
    title: 'Actions',
    class: 'row-actions',
    cell: ({ id, state, reason, nextTry }) => (
      <>
        {(nextTry !== undefined || state === 'declined') && <ActionButton label="Retry now" run={() => retry([id])} />}
        {state !== 'running' && reason !== 'parked' && <ParkButton path={path} id={id} holds={holdOnPark} />}
      </>
    ),
  };
  const jobs = query.data ?? [];
  const mayRetry = mayManage && jobs.some(({ nextTry }) => nextTry !== undefined);
  return (
    <Card
      title="Running and retrying events"
      subtitle={subtitleOf(jobs, order, mayRetry)}
      actions={mayRetry && <ActionButton label="Retry all now" icon="replay" run={() => retry()} />}
    >
      <Loaded query={query}>
        {(rows) => (
          <Table
            columns={[...COLUMNS, mayManage && actions]}
            rows={rows.slice(0, SHOWN)}
            rowKey={({ id }) => id}
            empty={<Empty title="No event is running or retrying" />}
          />
        )}
      </Loaded>
    </Card>
  );
}

function ParkButton({ path, id, holds }: { path: Named; id: string; holds: boolean }): VNode {
  const park = async (): Promise<string> => {
    const { count } = await dataOf(api.POST(`${JOBS}/park`, { params: { path, query: { id: [id] } } }));
    return count > 0 ? `Parked event ${shortId(id)}` : `Event ${shortId(id)} was not parked, because it ran again`;
  };
  return (
    <FormButton label="Park" title={`Park event ${shortId(id)}`} variant="danger" run={park}>
      <p>
        {path.name} stops retrying this event and {holds ? 'holds' : 'continues with'} the later ones. You can replay it
        from the parked events.
      </p>
    </FormButton>
  );
}
