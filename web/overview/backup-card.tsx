import type { VNode } from 'preact';
import { api, dataOf } from '../api/client.ts';
import { useQuery } from '../state/query.ts';
import { Empty, Loaded } from '../ui/feedback.tsx';
import { formatDuration, formatTime, NO_VALUE, plural } from '../ui/format.ts';
import { Card, Status } from '../ui/layout.tsx';
import { Table } from '../ui/table.tsx';

const CHECK_MS = 10_000;
const SHOWN_STREAMS = 5;

export function BackupCard(): VNode {
  const query = useQuery([], (signal) => dataOf(api.GET('/v1/backup', { signal })), CHECK_MS);
  return (
    <Card title="Backup" subtitle={query.data?.url ?? ''}>
      <Loaded query={query}>
        {({ lagMs, streams, problems }) =>
          lagMs === undefined ? (
            <Empty title="No backup recorded">
              Start the nodes with <code>--backup-url</code>, or run <code>flotilla backup --all</code>.
            </Empty>
          ) : (
            <>
              {problems.map((problem) => (
                <p key={problem}>
                  <Status tone="bad" label="Failure" /> {problem}
                </p>
              ))}
              <Table
                rows={[...streams]
                  .sort((left, right) => (right.lagMs ?? 0) - (left.lagMs ?? 0))
                  .slice(0, SHOWN_STREAMS)}
                rowKey={({ stream }) => stream}
                empty={<Empty title="No streams" />}
                columns={[
                  { title: 'Stream', class: 'lead', cell: ({ stream }) => stream },
                  { title: 'Last backup', cell: ({ time }) => (time === undefined ? 'Never' : formatTime(time)) },
                  { title: 'Through event', class: 'number', cell: ({ lastCounter }) => lastCounter || NO_VALUE },
                  {
                    title: 'A total loss would cost',
                    cell: (row) => (row.lagMs ? `The last ${formatDuration(row.lagMs)}` : 'No events'),
                  },
                ]}
              />
              {streams.length > SHOWN_STREAMS && (
                <p>These are the furthest behind of {plural(streams.length, 'stream')}.</p>
              )}
            </>
          )
        }
      </Loaded>
    </Card>
  );
}
