import type { VNode } from 'preact';
import { api, dataOf } from '../api/client.ts';
import type { BackupPurge, Erasure, ReplicaPurge } from '../api/types.ts';
import { POLL_MS, useQuery } from '../state/query.ts';
import { Empty, Loaded } from '../ui/feedback.tsx';
import { formatBytes, formatCount, formatTime, NO_VALUE } from '../ui/format.ts';
import { Badge, Card } from '../ui/layout.tsx';
import { Table } from '../ui/table.tsx';
import { EraseButton } from './erase-button.tsx';

const ERASURES = '/v1/streams/{stream}/erasures';

export function ErasuresCard({ stream }: { stream: string }): VNode {
  const query = useQuery(
    [stream],
    async (signal) => {
      const request = { params: { path: { stream } }, signal };
      const { erasures, next } = await dataOf(api.GET(ERASURES, request));
      const progress = erasures.length === 0 ? undefined : await dataOf(api.GET(`${ERASURES}/progress`, request));
      return { erasures, hasMore: next !== undefined, replicas: progress?.replicas ?? [], backup: progress?.backup };
    },
    POLL_MS,
  );
  const subtitle = 'Erased events are hidden at once. Each replica then purges them from its files.';
  return (
    <Card title="Erasures" subtitle={subtitle} actions={<EraseButton stream={stream} />}>
      <Loaded query={query}>
        {({ erasures, hasMore, replicas, backup }) => (
          <>
            <Table
              rows={erasures}
              rowKey={({ id }) => String(id)}
              empty={<Empty title="No erasures">Erase events to remove personal data or a leaked secret.</Empty>}
              columns={[
                { title: 'Time', class: 'lead', cell: ({ time }) => formatTime(time) },
                { title: 'Events', class: 'number', cell: ({ events }) => formatCount(events) },
                { title: 'Copies', class: 'number', cell: ({ copies }) => formatCount(copies) },
                { title: 'Account', cell: ({ account }) => account },
                { title: 'Reason', class: 'fill', cell: ({ reason }) => reason || NO_VALUE },
                {
                  title: 'Purge',
                  cell: (erasure) => (
                    <>
                      <Progress erasure={erasure} replicas={replicas} />
                      {backup && <BackupProgress erasure={erasure} backup={backup} />}
                    </>
                  ),
                },
              ]}
            />
            {hasMore && (
              <p>
                Run <code>flotilla erasures list</code> to see older erasures.
              </p>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}

function Progress({ erasure, replicas }: { erasure: Erasure; replicas: readonly ReplicaPurge[] }): VNode {
  return (
    <>
      {!erasure.complete && <Badge tone="warning">Incomplete</Badge>}
      {replicas.map((replica) => {
        const isPurged = replica.purgedThrough >= erasure.lastIndex;
        return (
          <div key={replica.actorId}>
            <Badge tone={isPurged ? 'good' : replica.problem === '' ? 'info' : 'warning'}>
              Node {replica.actorId}: {isPurged ? 'purged' : pendingText(erasure, replica)}
            </Badge>{' '}
            {!isPurged && replica.problem}
          </div>
        );
      })}
    </>
  );
}

function BackupProgress({
  erasure: { lastIndex, complete },
  backup,
}: {
  erasure: Erasure;
  backup: BackupPurge;
}): VNode {
  if (!complete) return <Badge tone="info">Backup: pending</Badge>;
  if (backup.purgedThrough >= lastIndex) return <Badge tone="good">Backup: purged</Badge>;
  return <Badge tone="info">Backup: {backup.hiddenThrough >= lastIndex ? 'hidden' : 'pending'}</Badge>;
}

function pendingText(
  { lastIndex }: Erasure,
  { reachable, hiddenThrough, processedBytes, startsInMs }: ReplicaPurge,
): string {
  if (!reachable) return 'unreachable';
  if (hiddenThrough < lastIndex) return 'pending';
  if (startsInMs !== undefined) return `hidden, purge starts in ${Math.ceil(startsInMs / 60_000)} min`;
  return processedBytes === 0 ? 'hidden' : `hidden, ${formatBytes(processedBytes)} processed`;
}
