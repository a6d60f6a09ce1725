import type { VNode } from 'preact';
import type { ReadQuery } from '../api/types.ts';
import { refresh, SLOW_POLL_MS, useQuery } from '../state/query.ts';
import { href, navigate, useRoute, withQuery } from '../state/route.ts';
import { Button } from '../ui/button.tsx';
import { Empty, Loaded } from '../ui/feedback.tsx';
import { formatDuration, shortId } from '../ui/format.ts';
import { Card, Page, Time } from '../ui/layout.tsx';
import { Pager } from '../ui/table.tsx';
import { Delivery, type DeliveryState, deliveryStateOf } from './delivery.tsx';
import { literalGlob } from './entity.ts';
import type { EventRow } from './event-row.ts';
import { EventLink, TypeBadge } from './event-table.tsx';
import { timelineHref } from './namespace.tsx';
import { readPage } from './read.ts';

type Row = EventRow & { readonly delivery?: DeliveryState };

/** Metadata that does not say who acted or why. The event's drawer shows it. */
const TECHNICAL_KEYS = /^(?:flotilla-.*|traceparent|tracestate|baggage|ce-(?:id|time|form|dataschema))$/;

async function loadPage(stream: string, query: ReadQuery, signal: AbortSignal) {
  const page = await readPage(stream, query, signal);
  const withDelivery = async (row: EventRow): Promise<Row> =>
    row.id && row.deliverAt ? { ...row, delivery: await deliveryStateOf(stream, row.id, signal) } : row;
  return { ...page, rows: await Promise.all(page.rows.map(withDelivery)) };
}

/** The events in a namespace and below it, oldest first. */
export function TimelinePage({ stream, entity }: { stream: string; entity: string }): VNode {
  const startAfter = useRoute().query.get('after') ?? undefined;
  const glob = [literalGlob(entity), `${literalGlob(entity)}/**`];
  const query = useQuery(
    [stream, entity, startAfter],
    (signal) => loadPage(stream, { glob, startAfter }, signal),
    SLOW_POLL_MS,
  );
  const parent = entity.slice(0, Math.max(0, entity.lastIndexOf('/')));
  const actions = (
    <>
      {parent !== '' && <Button label="Up one level" onClick={() => navigate(timelineHref(stream, parent))} />}
      <Button label="Filter" onClick={() => navigate(href(['streams', stream, 'events'], { glob }))} />
      <Button label="Refresh" icon="replay" onClick={refresh} />
    </>
  );
  return (
    <Page title="Timeline" subtitle={`Stream ${stream}`} actions={actions}>
      <Card title={entity} subtitle="Oldest first">
        <Loaded query={query}>
          {({ rows, hasNewer }) => (
            <>
              {rows.length === 0 ? (
                <Empty icon="events" title="No events in this namespace or below it" />
              ) : (
                <ol class="timeline">
                  {rows.toReversed().map((row, at, all) => (
                    <Step key={row.id} row={row} before={all[at - 1]} entity={entity} />
                  ))}
                </ol>
              )}
              <Pager
                targets={{
                  Oldest: startAfter && withQuery({ after: '' }),
                  Newer: hasNewer && withQuery({ after: shortId(rows[0]?.id ?? '') }),
                }}
              />
            </>
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

function Step({ row, before, entity }: { row: Row; before: Row | undefined; entity: string }): VNode {
  const { id = '', namespace, type, timestamp, occurredAt, metadata = {}, preview, deliverAt, delivery } = row;
  const name = namespace.slice(entity.length + 1) || type || namespace;
  const time = occurredAt ?? timestamp;
  const gapMs = before === undefined ? 0 : Date.parse(time) - Date.parse(before.occurredAt ?? before.timestamp);
  const entries = Object.entries(metadata).filter(([key]) => !TECHNICAL_KEYS.test(key));
  return (
    <li data-delivery={delivery}>
      <div>
        <strong>{name}</strong>
        {type && type !== name && <TypeBadge type={type} />}
        <EventLink id={id} />
        {delivery && deliverAt && <Delivery state={delivery} deliverAt={deliverAt} />}
        <span class="muted">
          {delivery && (occurredAt ? 'occurred ' : 'appended ')}
          <Time value={time} />
          {gapMs > 0 && `, ${formatDuration(gapMs)} later`}
        </span>
      </div>
      {entries.length > 0 && (
        <dl class="timeline-metadata">
          {entries.map(([key, value]) => (
            <div key={key}>
              <dt class="clip muted">{key}</dt>
              <dd class="clip" title={value}>
                {value}
              </dd>
            </div>
          ))}
        </dl>
      )}
      <span class="clip mono muted">{preview}</span>
    </li>
  );
}
