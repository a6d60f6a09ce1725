import type { VNode } from 'preact';
import { formatBytes, formatCount, NO_VALUE, plural } from '../ui/format.ts';
import { Card, Status } from '../ui/layout.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { type ClusterNode, healthOf } from './cluster.ts';
import { Topology } from './topology.tsx';

const COLUMNS: readonly Column<ClusterNode>[] = [
  {
    title: 'Node',
    class: 'lead',
    cell: ({ actorId, address, version }) => (
      <>
        <strong>Node {actorId}</strong>
        <small>
          {address}
          {version && ` · v${version}`}
        </small>
      </>
    ),
  },
  { title: 'Health', cell: (node) => <Status {...healthOf(node)} /> },
  {
    title: 'Leads',
    cell: (node) => (node.reachable ? <LedStreams node={node} /> : NO_VALUE),
  },
  {
    title: 'Replica lag',
    cell: ({ activity, leaderlessStreams }) =>
      activity && leaderlessStreams === 0 ? lagOf(activity.replicaLag) : NO_VALUE,
  },
  {
    title: 'Disk',
    cell: ({ storedBytes, activity }) =>
      activity ? <Disk stored={storedBytes} free={activity.diskFreeBytes} /> : NO_VALUE,
  },
];

export function lagOf(entries: number): string {
  return entries === 0 ? 'In sync' : `${formatCount(entries)} ${entries === 1 ? 'entry' : 'entries'}`;
}

export function NodesCard({ nodes }: { nodes: readonly ClusterNode[] }): VNode {
  return (
    <Card title="Nodes">
      <div class="nodes">
        <Topology nodes={nodes} />
        <Table columns={COLUMNS} rows={nodes} />
      </div>
    </Card>
  );
}

function LedStreams({ node: { ledStreams, streams, activity } }: { node: ClusterNode }): VNode {
  const names = activity?.ledStreamNames ?? [];
  return (
    <>
      {formatCount(ledStreams)} of {plural(streams, 'stream')}
      {names.length > 0 && (
        <small class="led-streams">
          {names.join(', ')}
          {ledStreams > names.length && ' and others'}
        </small>
      )}
    </>
  );
}

function Disk({ stored, free }: { stored: number; free: number }): VNode {
  return (
    <>
      <div class="meter">
        <div style={{ width: `${(100 * stored) / (stored + free)}%` }} />
      </div>
      <small>
        {formatBytes(stored)} stored · {formatBytes(free)} free
      </small>
    </>
  );
}
