import type { VNode } from 'preact';
import { href, useRoute, withQuery } from '../state/route.ts';
import { shortId } from '../ui/format.ts';
import { Time } from '../ui/layout.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { EventAnchor } from './event-anchor.tsx';
import type { EventRow } from './event-row.ts';
import { Namespace } from './namespace.tsx';

export const CONTENT_COLUMNS: readonly Column<EventRow>[] = [
  { title: 'Namespace', class: 'namespace', cell: ({ namespace }) => <Namespace name={namespace} /> },
  { title: 'Type', cell: ({ type }) => type && <TypeBadge type={type} /> },
  {
    title: 'Data',
    class: 'fill',
    cell: ({ tags, preview }) => (
      <span class="chips event-content">
        {tags?.map((tag) => (
          <TagLink key={tag} tag={tag} />
        ))}
        <span class="clip mono muted">{preview}</span>
      </span>
    ),
  },
];

const COLUMNS: readonly Column<EventRow>[] = [
  { title: 'Id', cell: ({ id }) => (id === undefined ? 'Non-durable' : <EventLink id={id} />) },
  { title: 'Time', class: 'muted', cell: ({ timestamp, occurredAt }) => <Time value={occurredAt ?? timestamp} /> },
  ...CONTENT_COLUMNS,
];

export function EventTable({ rows, empty }: { rows: readonly EventRow[]; empty: VNode }): VNode {
  return <Table class="events" columns={COLUMNS} rows={rows} rowKey={({ id }) => id} empty={empty} />;
}

/** Opens an event of the current stream in the drawer. */
export function EventLink({ id }: { id: string }): VNode {
  return (
    <EventAnchor class="mono event-link" href={withQuery({ event: shortId(id), view: '' })}>
      {shortId(id)}
    </EventAnchor>
  );
}

/** Shows the history of a tag in the current stream. */
export function TagLink({ tag }: { tag: string }): VNode {
  const [, stream = ''] = useRoute().segments;
  return (
    <EventAnchor
      class="badge neutral tag"
      href={href(['streams', stream, 'events'], { tag })}
      title={`Events with the tag ${tag}`}
    >
      {tag}
    </EventAnchor>
  );
}

const HUES = [255, 160, 305, 75, 205, 350, 125, 45];
const COLORED_TYPES = 64;
const seenTypes: string[] = [];

/** Colors are assigned in order of appearance, so the first eight types all differ. */
function hueOf(type: string): number | undefined {
  if (!seenTypes.includes(type) && seenTypes.length < COLORED_TYPES) seenTypes.push(type);
  return HUES.at(seenTypes.indexOf(type) % HUES.length);
}

export function TypeBadge({ type }: { type: string }): VNode {
  return (
    <span class="badge type clip" style={{ '--hue': String(hueOf(type)) }}>
      {type}
    </span>
  );
}
