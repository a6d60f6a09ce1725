/** The backlog of a consumer group or webhook by priority and by tenant. */
import type { VNode } from 'preact';
import type { Group, Webhook } from '../api/types.ts';
import { FilterSummary } from '../streams/filter.tsx';
import { Banner, Empty } from '../ui/feedback.tsx';
import { formatCount, plural } from '../ui/format.ts';
import { Card, Status } from '../ui/layout.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { rateOf, ruleOf } from './progress.tsx';

type Settings = Pick<Webhook, 'priorities' | 'fairness'>;
type Priorities = NonNullable<Settings['priorities']>;
type Tenant = NonNullable<Group['tenants']>[number];

const LIMITS = { maxInFlight: 'In-flight limit', rateLimit: 'Rate limit' } as const;

export function fairnessOf({ fairness }: Settings): string | undefined {
  if (fairness === undefined) return undefined;
  const { by, maxInFlight, rateLimit } = fairness;
  const limits = [maxInFlight && `${formatCount(maxInFlight)} in flight`, rateLimit && rateOf(rateLimit)];
  const each = limits.filter(Boolean).join(' and ');
  return `by ${ruleOf(by)}${each && ` (each at most ${each})`}`;
}

export function QueueCards({ settings, progress }: { settings: Settings; progress: Group | Webhook }): VNode | null {
  const { priorities, fairness } = settings;
  if (priorities === undefined && fairness === undefined) return null;
  return (
    <>
      {progress.hasTooManyTenants && (
        <Banner tone="warning">
          Too many tenants have a backlog, so further tenants get no turns until others finish. Add consumers, or check
          that the fairness setting names tenants rather than jobs.
        </Banner>
      )}
      {priorities && <PrioritiesCard priorities={priorities} progress={progress} />}
      {fairness && <TenantsCard progress={progress} />}
    </>
  );
}

/** While the leader is still counting, each backlog is a lower bound. */
function countOf({ backlogComplete }: Group | Webhook, backlog = 0): string {
  return `${formatCount(backlog)}${backlogComplete ? '' : '+'}`;
}

function PrioritiesCard({ priorities, progress }: { priorities: Priorities; progress: Group | Webhook }): VNode {
  const jobsOf = (at: number): VNode => {
    const filter = priorities[at];
    return filter ? <FilterSummary filter={filter} /> : <span class="muted">All other jobs</span>;
  };
  const columns: Column<number>[] = [
    { title: 'Priority', cell: (at) => at + 1 },
    { title: 'Jobs', class: 'fill', cell: jobsOf },
    { title: 'Backlog', class: 'number', cell: (at) => countOf(progress, progress.backlogByPriority?.[at]) },
  ];
  return (
    <Card title="Backlog by priority" subtitle="Most urgent first">
      <Table columns={columns} rows={[...priorities.keys(), priorities.length]} />
    </Card>
  );
}

function TenantsCard({ progress }: { progress: Group | Webhook }): VNode {
  const { tenants = [], tenantCount = 0, backlogComplete } = progress;
  const nameOf = ({ tenant }: Tenant): VNode =>
    tenant === '' ? (
      <span class="muted">Jobs without a tenant</span>
    ) : (
      <span class="clip" title={tenant}>
        {tenant}
      </span>
    );
  const columns: (Column<Tenant> | false)[] = [
    { title: 'Tenant', class: 'lead fill', cell: nameOf },
    tenants.some(({ limitedBy }) => limitedBy) && {
      title: 'Waits for',
      cell: ({ limitedBy }) => limitedBy && <Status tone="info" label={LIMITS[limitedBy]} />,
    },
    { title: 'In flight', class: 'number', cell: ({ inFlight }) => formatCount(inFlight) },
    { title: 'Backlog', class: 'number', cell: ({ backlog }) => countOf(progress, backlog) },
  ];
  const isPartial = tenants.length > 0 && tenantCount > tenants.length;
  const none = backlogComplete ? 'No tenant has a backlog' : 'Still counting';
  return (
    <Card
      title="Backlog by tenant"
      subtitle={isPartial && `The ${tenants.length} largest of ${formatCount(tenantCount)}`}
    >
      <Table
        columns={columns}
        rows={tenants}
        rowKey={({ tenant }) => tenant}
        empty={
          <Empty title={tenantCount > 0 ? `${plural(tenantCount, 'tenant')}, whose names you may not see` : none} />
        }
      />
    </Card>
  );
}
