import type { VNode } from 'preact';
import { useErrorBoundary } from 'preact/hooks';
import { AccessPage } from '../access/access-page.js';
import { useRights } from '../access/session.js';
import type { StreamSummary } from '../api/types.js';
import { GroupPage } from '../consumers/group-page.js';
import { GroupsPage } from '../consumers/groups-page.js';
import { EventsPage } from '../events/events-page.js';
import { RecurringPage } from '../events/recurring-page.js';
import { ScheduledPage } from '../events/scheduled-page.js';
import type { Cluster } from '../overview/cluster.js';
import { OverviewPage } from '../overview/overview-page.js';
import { ProjectionPage } from '../projections/projection-page.js';
import { ProjectionsPage } from '../projections/projections-page.js';
import type { Query } from '../state/query.js';
import { useRoute } from '../state/route.js';
import { SettingsPage } from '../streams/settings-page.js';
import { StreamsPage } from '../streams/streams-page.js';
import { Banner } from '../ui/feedback.js';
import { Page } from '../ui/layout.js';
import { WebhookPage } from '../webhooks/webhook-page.js';
import { WebhooksPage } from '../webhooks/webhooks-page.js';

interface Props {
  readonly cluster: Query<Cluster | null>;
  readonly streams: Query<readonly StreamSummary[]>;
}

export function CurrentPage({ cluster, streams }: Props): VNode {
  const home = useRights().all('monitor') ? 'overview' : 'streams';
  const [area = home, stream, section = 'events', name] = useRoute().segments;
  const [failure] = useErrorBoundary((error) => reportError(error));
  if (failure) return <Banner tone="bad">This page could not be shown: {String(failure)}</Banner>;
  if (area === 'overview') return <OverviewPage cluster={cluster} streams={streams.data} />;
  if (area === 'access') return <AccessPage />;
  if (area !== 'streams') return <NotFound />;
  if (stream === undefined) return <StreamsPage streams={streams} />;
  switch (section) {
    case 'events':
      return <EventsPage stream={stream} />;
    case 'scheduled':
      return <ScheduledPage stream={stream} />;
    case 'recurring':
      return <RecurringPage stream={stream} />;
    case 'groups':
      return name ? <GroupPage path={{ stream, name }} /> : <GroupsPage stream={stream} />;
    case 'projections':
      return name ? <ProjectionPage path={{ stream, name }} /> : <ProjectionsPage stream={stream} />;
    case 'webhooks':
      return name ? <WebhookPage path={{ stream, name }} /> : <WebhooksPage stream={stream} />;
    case 'settings':
      return <SettingsPage stream={stream} />;
    default:
      return <NotFound />;
  }
}

function NotFound(): VNode {
  return (
    <Page title="Page not found" subtitle="The console has no page at this address.">
      <a href="#/">Go to the start page</a>
    </Page>
  );
}
