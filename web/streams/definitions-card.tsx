import type { VNode } from 'preact';
import { api, dataOf } from '../api/client.ts';
import { SLOW_POLL_MS, useQuery } from '../state/query.ts';
import { Empty, Loaded } from '../ui/feedback.tsx';
import { NO_VALUE, shortId } from '../ui/format.ts';
import { Card } from '../ui/layout.tsx';
import { Table } from '../ui/table.tsx';

function tagText(tag: { name: string; completeThrough: string; pending: boolean; removed: boolean }): string {
  if (tag.removed) return `${tag.name} (no longer derived)`;
  if (tag.pending) return `${tag.name} (being added)`;
  return tag.completeThrough === '' ? tag.name : `${tag.name} (complete through ${shortId(tag.completeThrough)})`;
}

export function DefinitionsCard({ stream }: { stream: string }): VNode {
  const query = useQuery(
    [stream],
    (signal) => dataOf(api.GET('/v1/streams/{stream}/definitions', { params: { path: { stream } }, signal })),
    SLOW_POLL_MS,
  );
  return (
    <Card title="Event definitions">
      <Loaded query={query}>
        {({ definitions }) => (
          <Table
            rows={definitions}
            rowKey={({ template }) => template}
            empty={<Empty title="No definitions">A typed client records its definitions with migrate().</Empty>}
            columns={[
              { title: 'Template', class: 'lead', cell: ({ template }) => <code>{template}</code> },
              { title: 'Version', class: 'number', cell: ({ version }) => version },
              { title: 'Type', cell: ({ type }) => type || NO_VALUE },
              { title: 'Ordered by', cell: ({ orderBy }) => orderBy || 'Namespace' },
              {
                title: 'Tags',
                class: 'fill',
                cell: ({ tags }) =>
                  tags.length === 0 ? NO_VALUE : tags.map((tag) => <div key={tag.name}>{tagText(tag)}</div>),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
