import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useRights } from '../access/session.ts';
import { navigate, useRoute, withQuery } from '../state/route.ts';
import { Segments } from '../ui/button.tsx';
import { Empty } from '../ui/feedback.tsx';
import { Page } from '../ui/layout.tsx';
import { FilterBar } from './filter-bar.tsx';
import { FindEventButton } from './find-event-button.tsx';
import { LiveEvents } from './live-events.tsx';
import { NamespaceTree } from './namespace-tree.tsx';
import { ProduceButton } from './produce-button.tsx';
import { filterIn, isFiltered, NEWEST } from './read.ts';
import { StoredEvents } from './stored-events.tsx';
import { TimelinePage } from './timeline-page.tsx';

export function EventsPage({ stream }: { stream: string }): VNode {
  const rights = useRights();
  const mayRead = rights.some('read', stream);
  const { query } = useRoute();
  // Only a narrow screen hides the filters.
  const [showsFilters, setShowsFilters] = useState(false);
  const entity = query.get('timeline');
  if (entity && mayRead) return <TimelinePage stream={stream} entity={entity} />;
  const filter = filterIn(query);
  const isLive = query.has('live');
  const List = isLive ? LiveEvents : StoredEvents;
  const setMode = (mode: string): void =>
    navigate(withQuery(mode === 'Browse' ? { live: '' } : { ...NEWEST, until: '', live: 'true' }));
  const actions = (
    <>
      {mayRead && (
        <Segments
          label="Mode"
          options={['Browse', 'Live tail']}
          value={isLive ? 'Live tail' : 'Browse'}
          onChange={setMode}
        />
      )}
      {mayRead && <FindEventButton stream={stream} />}
      {rights.some('append', stream) && <ProduceButton stream={stream} />}
    </>
  );
  return (
    <Page title="Events" subtitle={`Stream ${stream}`} actions={actions}>
      {mayRead ? (
        <>
          <button
            type="button"
            class="button filters-toggle"
            aria-expanded={showsFilters}
            onClick={() => setShowsFilters(!showsFilters)}
          >
            Filters and namespaces{isFiltered(filter) && ' (active)'}
          </button>
          <FilterBar isLive={isLive} />
          <div class="explorer">
            <NamespaceTree stream={stream} />
            <List key={JSON.stringify(filter)} stream={stream} filter={filter} />
          </div>
        </>
      ) : (
        <Empty icon="lock" title="You do not have permission to read this stream" />
      )}
    </Page>
  );
}
