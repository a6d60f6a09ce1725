import type { VNode } from 'preact';
import { useRights } from '../access/session.js';
import { api, dataOf } from '../api/client.js';
import type { Named, Projection } from '../api/types.js';
import { EventLink } from '../events/event-table.js';
import { POLL_MS, useQuery } from '../state/query.js';
import { FilterSummary } from '../streams/filter.js';
import { Chart, withPoint } from '../ui/chart.js';
import { Banner, Loaded } from '../ui/feedback.js';
import { formatCompact, formatCount, formatDuration, NO_VALUE, plural, shortId } from '../ui/format.js';
import { Card, Facts, Page, Stat, Time } from '../ui/layout.js';
import { PROJECTION, ProjectionActions, SkipButton } from './projection-actions.js';
import { isSlow, ProjectionStatus, percentOf } from './projection-status.js';

interface Point {
  readonly atMs: number;
  readonly lag: number;
}

const SERIES = { Lag: ({ lag }: Point) => lag };

export function ProjectionPage({ path }: { path: Named }): VNode {
  const mayManage = useRights().some('manage', path.stream);
  const query = useQuery<{ projection: Projection; history: readonly Point[] }>(
    [path],
    async (signal, previous) => {
      const projection = await dataOf(api.GET(PROJECTION, { params: { path }, signal }));
      return { projection, history: withPoint(previous?.history, { atMs: Date.now(), lag: projection.lag }) };
    },
    POLL_MS,
  );
  const current = query.data?.projection;
  return (
    <Page
      title={path.name}
      status={current && <ProjectionStatus projection={current} />}
      subtitle={`Projection of stream ${path.stream}`}
      actions={mayManage && current && <ProjectionActions path={path} />}
    >
      <Loaded query={query}>
        {({ projection, history }) => (
          <>
            <Advice projection={projection} />
            {projection.failure && <FailureCard path={path} failure={projection.failure} maySkip={mayManage} />}
            <Stats projection={projection} />
            <div class="columns wide-left">
              <Card title="Lag over time">
                <Chart label="Lag in events" points={history} series={SERIES} format={formatCompact} />
              </Card>
              <Details projection={projection} />
            </div>
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Advice({ projection }: { projection: Projection }): VNode | null {
  const { state, batch, missedEvent } = projection;
  if (state === 'events-missing' && missedEvent === undefined)
    return (
      <Banner tone="bad">
        <strong>Retention has removed events that this projection had not handled.</strong> Rebuild it from the retained
        events, or seek past the gap. Then restart its instances.
      </Banner>
    );
  if (state === 'mismatched')
    return (
      <Banner tone="bad">
        <strong>The checkpoint belongs to another history, such as before a restore.</strong> Rebuild the projection, or
        seek to keep its data. Then restart its instances.
      </Banner>
    );
  if (batch !== undefined && isSlow(projection))
    return (
      <Banner tone="warning">
        <strong>A batch has been running for {formatDuration(batch.runningMs)}.</strong> If its handler hangs, restart
        the instance and set <code>batchTimeoutMs</code>.
      </Banner>
    );
  if (missedEvent === undefined) return null;
  return (
    <Banner tone="bad">
      <strong>
        The filter grew after the checkpoint had passed event {shortId(missedEvent)}, which it now matches.
      </strong>{' '}
      Rebuild the projection to include such events, or seek to its checkpoint to do without them.
    </Banner>
  );
}

interface FailureProps {
  readonly path: Named;
  readonly failure: NonNullable<Projection['failure']>;
  readonly maySkip: boolean;
}

function FailureCard({ path, failure: { eventId, message, since, last, attempts }, maySkip }: FailureProps): VNode {
  return (
    <Card title="Failure" actions={maySkip && eventId && <SkipButton key={eventId} path={path} eventId={eventId} />}>
      <Facts
        facts={{
          Error: message ? <span class="error-text">{message}</span> : 'Unknown until the next attempt',
          Event: eventId ? <EventLink id={eventId} /> : 'Not known yet. Retries narrow a failing batch to one event',
          Since: <Time value={since} />,
          Attempts:
            attempts > 0 ? (
              <>
                {formatCount(attempts)}, the last at <Time value={last} />
              </>
            ) : undefined,
        }}
      />
    </Card>
  );
}

function Stats({ projection: { lag, checkpoint, stalledMs, rebuild } }: { projection: Projection }): VNode {
  return (
    <div class="stats">
      <Stat label="Lag" value={formatCount(lag)} note="events, matching or not" />
      <Stat label="Checkpoint" value={checkpoint ? shortId(checkpoint) : NO_VALUE} note="handled up to this event" />
      <Stat label="Waiting" value={stalledMs < 1000 ? NO_VALUE : formatDuration(stalledMs)} note="without progress" />
      {rebuild && (
        <Stat
          label="Rebuild"
          value={`${percentOf(rebuild)}%`}
          note={`${formatCount(rebuild.done)} of ${plural(rebuild.total, 'event')}`}
        />
      )}
    </div>
  );
}

function Details({ projection: { instance, batch, filter, skipped } }: { projection: Projection }): VNode {
  const skippedLinks = skipped.map((id) => <EventLink key={id} id={id} />);
  return (
    <Card title="Details">
      <Facts
        facts={{
          'Active instance': instance ? <code>{instance}</code> : 'None',
          'Running batch': batch && (
            <>
              {plural(batch.events, 'event')} from <EventLink id={batch.firstId} />, for{' '}
              {formatDuration(batch.runningMs)}
            </>
          ),
          Filter: <FilterSummary filter={filter} />,
          'Skipped events': skipped.length > 0 ? <span class="chips">{skippedLinks}</span> : undefined,
        }}
      />
    </Card>
  );
}
