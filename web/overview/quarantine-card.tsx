import type { VNode } from 'preact';
import { Card, Status, Time } from '../ui/layout.tsx';
import { type Column, Table } from '../ui/table.tsx';
import type { ClusterNode } from './cluster.ts';

type Row = ClusterNode['quarantinedReplicas'][number] & { readonly actorId: number };

const STATES = {
  waiting: { tone: 'bad', label: 'Waiting for a majority' },
  'catching-up': { tone: 'info', label: 'Catching up' },
} as const;

const COLUMNS: readonly Column<Row>[] = [
  {
    title: 'Replica',
    class: 'lead',
    cell: ({ stream, group, actorId }) => (
      <>
        <strong>{stream || (group === 0 ? 'Cluster metadata' : `Raft group ${group}`)}</strong>
        <small>Node {actorId}</small>
      </>
    ),
  },
  {
    title: 'Corruption',
    class: 'fill',
    cell: ({ reason, path }) => (
      <div class="error-text">
        {reason}
        <small>Moved to {path}</small>
      </div>
    ),
  },
  { title: 'Since', class: 'muted', cell: ({ sinceMs }) => <Time value={new Date(sinceMs).toISOString()} /> },
  { title: 'Replacement', class: 'lead', cell: ({ state }) => <Status {...STATES[state]} /> },
];

export function QuarantineCard({ nodes }: { nodes: readonly ClusterNode[] }): VNode | null {
  const rows = nodes.flatMap(({ actorId, quarantinedReplicas }) =>
    quarantinedReplicas.map((replica) => ({ actorId, ...replica })),
  );
  if (rows.length === 0) return null;
  return (
    <Card title="Quarantined replicas">
      <Table columns={COLUMNS} rows={rows} />
    </Card>
  );
}
