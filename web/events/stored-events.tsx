import type { VNode } from 'preact';
import { useRef } from 'preact/hooks';
import { curl } from '../api/curl.ts';
import type { ReadQuery } from '../api/types.ts';
import { POLL_MS, refresh, useQuery } from '../state/query.ts';
import { useRoute, withQuery } from '../state/route.ts';
import { Button } from '../ui/button.tsx';
import { CopyButton } from '../ui/copy.tsx';
import { Empty, Loaded } from '../ui/feedback.tsx';
import { shortId } from '../ui/format.ts';
import { Card } from '../ui/layout.tsx';
import { Pager } from '../ui/table.tsx';
import { EventTable } from './event-table.tsx';
import { FirstEvent } from './first-event.tsx';
import {
  type EventPage,
  isFiltered,
  loadErasureGeneration,
  NEWEST,
  PAGE_SIZE,
  positionIn,
  readPage,
  START,
} from './read.ts';

export function StoredEvents({ stream, filter }: { stream: string; filter: ReadQuery }): VNode {
  const query = { ...filter, ...positionIn(useRoute().query), limit: PAGE_SIZE };
  const isEverything = !isFiltered(filter) && !query.startAfter && !query.endBefore;
  const generation = useQuery([stream], (signal) => loadErasureGeneration(stream, signal), POLL_MS).data;
  const { data, error } = useQuery([stream, query], (signal) => readPage(stream, query, signal), undefined, generation);
  // The previous page stays while the next one loads, so that the pager keeps the focus.
  const shown = useRef<EventPage | undefined>(undefined);
  if (data || error) shown.current = data;
  const actions = (
    <>
      <Button label="Refresh" icon="replay" onClick={refresh} />
      <CopyButton label="Copy as curl" text={() => curl(`/v1/streams/${stream}/events`, { query })} />
    </>
  );
  const empty = isEverything ? (
    <EmptyStream stream={stream} />
  ) : (
    <Empty icon="events" title="No matching events">
      Try a wider filter or time range.
    </Empty>
  );
  return (
    <Card title="Stored events" actions={actions}>
      <Loaded query={{ data: shown.current, error }}>
        {(page) => (
          <div aria-busy={data === undefined}>
            <EventTable rows={page.rows} empty={empty} />
            <Pager targets={targetsOf(page)} />
          </div>
        )}
      </Loaded>
    </Card>
  );
}

/** Refreshes the page when the first event arrives. */
function EmptyStream({ stream }: { stream: string }): VNode {
  const check = async (signal: AbortSignal, found?: boolean): Promise<boolean> => {
    if (found || (await readPage(stream, {}, signal)).rows.length === 0) return found ?? false;
    // Deferred, so that this result is recorded before the queries restart.
    setTimeout(refresh);
    return true;
  };
  useQuery([stream], check, POLL_MS);
  return <FirstEvent stream={stream} />;
}

function targetsOf({ rows, hasNewer, hasOlder }: EventPage): Record<string, string | false | undefined> {
  const newest = rows[0]?.id;
  const oldest = rows.at(-1)?.id;
  return {
    Newest: (hasNewer || (hasOlder && !newest)) && withQuery(NEWEST),
    Newer: hasNewer && newest && withQuery({ ...NEWEST, after: shortId(newest) }),
    Older: hasOlder && oldest && withQuery({ ...NEWEST, before: shortId(oldest) }),
    Oldest: hasOlder && withQuery({ ...NEWEST, after: START }),
  };
}
