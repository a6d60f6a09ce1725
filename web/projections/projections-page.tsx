import type { VNode } from 'preact';
import { api, dataOf, listAll } from '../api/client.ts';
import type { Projection } from '../api/types.ts';
import { POLL_MS, useQuery } from '../state/query.ts';
import { href } from '../state/route.ts';
import { Empty, Loaded } from '../ui/feedback.tsx';
import { formatCount, NO_VALUE } from '../ui/format.ts';
import { Page } from '../ui/layout.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { ProjectionStatus, percentOf } from './projection-status.tsx';

const PROJECTIONS = '/v1/streams/{stream}/projections';
const ERROR_LENGTH = 160;

export function ProjectionsPage({ stream }: { stream: string }): VNode {
  const path = { stream };
  const projections = useQuery(
    [stream],
    (signal) =>
      listAll(async (query) => (await dataOf(api.GET(PROJECTIONS, { params: { path, query }, signal }))).projections),
    POLL_MS,
  );
  const columns: Column<Projection>[] = [
    {
      title: 'Name',
      class: 'lead',
      cell: ({ name }) => <a href={href(['streams', stream, 'projections', name])}>{name}</a>,
    },
    { title: 'State', cell: (projection) => <ProjectionStatus projection={projection} /> },
    { title: 'Lag', class: 'number', cell: ({ lag }) => formatCount(lag) },
    {
      title: 'Build progress',
      class: 'number',
      cell: ({ rebuild }) => (rebuild ? `${percentOf(rebuild)}%` : NO_VALUE),
    },
    { title: 'Last error', class: 'fill', cell: ({ failure }) => <LastError message={failure?.message} /> },
  ];
  const empty = (
    <Empty icon="table" title="No projections">
      A projection keeps a read model up to date. It appears here when your application first runs it.
    </Empty>
  );
  return (
    <Page title="Projections" subtitle={`Stream ${stream}`}>
      <div class="card">
        <Loaded query={projections}>
          {(rows) => <Table columns={columns} rows={rows} rowKey={({ name }) => name} empty={empty} />}
        </Loaded>
      </div>
    </Page>
  );
}

function LastError({ message }: { message: string | undefined }): VNode {
  if (message === undefined) return <span>{NO_VALUE}</span>;
  return (
    <span class="error-text">{message.length > ERROR_LENGTH ? `${message.slice(0, ERROR_LENGTH)}…` : message}</span>
  );
}
