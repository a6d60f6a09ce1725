import type { VNode } from 'preact';
import { api, dataOf } from '../api/client.ts';
import type { Attempt, Named } from '../api/types.ts';
import { EventLink } from '../events/event-table.tsx';
import { POLL_MS, useQuery } from '../state/query.ts';
import { navigate, useRoute, withQuery } from '../state/route.ts';
import { Segments } from '../ui/button.tsx';
import { Empty, Loaded } from '../ui/feedback.tsx';
import { formatDuration } from '../ui/format.ts';
import { Card, Status, Time } from '../ui/layout.tsx';
import { type Column, Pager, Table } from '../ui/table.tsx';

const PAGE_SIZE = 10;

const hasFailed = ({ status }: Attempt): boolean => status < 200 || status > 299;

const COLUMNS: readonly Column<Attempt>[] = [
  { title: 'Result', cell: (attempt) => <Result attempt={attempt} /> },
  { title: 'Time', class: 'muted', cell: ({ at }) => <Time value={at} /> },
  { title: 'Event', cell: ({ id }) => (/^\d{25}$/.test(id) ? <EventLink id={id} /> : 'Test') },
  { title: 'Attempt', class: 'number', cell: ({ attempt }) => attempt },
  { title: 'Duration', class: 'number', cell: ({ tookMs }) => formatDuration(tookMs) },
  {
    title: 'Response',
    class: 'fill',
    cell: (attempt) => (
      <details>
        <summary class="clip mono">{attempt.answer || attempt.error || 'Empty body'}</summary>
        <ResponseBody attempt={attempt} />
      </details>
    ),
  },
];

export function AttemptsCard({ path }: { path: Named }): VNode {
  const { query } = useRoute();
  const onlyFailed = query.has('failed');
  const page = Math.max(1, Number(query.get('page')) || 1);
  const attempts = useQuery(
    [path],
    (signal) => dataOf(api.GET('/v1/streams/{stream}/webhooks/{name}/deliveries', { params: { path }, signal })),
    POLL_MS,
  );
  const rows = attempts.data?.deliveries.filter((attempt) => !onlyFailed || hasFailed(attempt)) ?? [];
  const show = (option: string): void => navigate(withQuery({ failed: option === 'Failed' ? 'true' : '', page: '' }));
  return (
    <Card
      title="Recent attempts"
      actions={
        <Segments label="Show" options={['All', 'Failed']} value={onlyFailed ? 'Failed' : 'All'} onChange={show} />
      }
    >
      <Loaded query={attempts}>
        {() => (
          <Table
            columns={COLUMNS}
            rows={rows.slice((page - 1) * PAGE_SIZE, page * PAGE_SIZE)}
            rowKey={({ id, at, attempt }) => `${id} ${at} ${attempt}`}
            empty={<Empty icon="webhooks" title={onlyFailed ? 'No recent failures' : 'No attempts yet'} />}
          />
        )}
      </Loaded>
      <Pager
        targets={{
          Newer: page > 1 && withQuery({ page: `${page - 1}` }),
          Older: page * PAGE_SIZE < rows.length && withQuery({ page: `${page + 1}` }),
        }}
      />
    </Card>
  );
}

export function TestResult({ attempt }: { attempt: Attempt }): VNode {
  return (
    <>
      <p>
        <Result attempt={attempt} /> after {formatDuration(attempt.tookMs)}
      </p>
      <ResponseBody attempt={attempt} />
    </>
  );
}

function Result({ attempt }: { attempt: Attempt }): VNode {
  return <Status tone={hasFailed(attempt) ? 'bad' : 'good'} label={String(attempt.status || 'No response')} />;
}

function ResponseBody({ attempt: { error, answer } }: { attempt: Attempt }): VNode {
  return <pre class="code">{[error, answer].filter(Boolean).join('\n\n') || 'The response had no body.'}</pre>;
}
