import type { VNode } from 'preact';
import { type ListedRun, listRuns, RUN_STATES } from '../../src/tasks/index.ts';
import type { Named } from '../api/types.ts';
import { SLOW_POLL_MS, useQuery } from '../state/query.ts';
import { navigate, useRoute, withQuery } from '../state/route.ts';
import { Segments } from '../ui/button.tsx';
import { FormButton } from '../ui/dialog.tsx';
import { Empty, Loaded } from '../ui/feedback.tsx';
import { TextField } from '../ui/fields.tsx';
import { Form, type Values } from '../ui/form.tsx';
import { NO_VALUE } from '../ui/format.ts';
import { Card, Page } from '../ui/layout.tsx';
import { type Column, Pager, Table } from '../ui/table.tsx';
import { loadRun } from './run-page.tsx';
import { RunLink, RunStatus, runHref, STATES, timeOf } from './run-parts.tsx';
import { runStoreOf } from './run-store.ts';

const PAGE_SIZE = 25;
const ALL = 'All';

function detailOf({ error, errors, waitingFor }: ListedRun): VNode {
  const message = (error ?? (waitingFor.length === 0 ? errors.at(-1) : undefined))?.message;
  if (message !== undefined) return <span class="error-text">{message}</span>;
  return <span class="clip">{waitingFor.length > 0 ? `Waits for ${waitingFor.join(', ')}` : NO_VALUE}</span>;
}

function columnsOf(stream: string): Column<ListedRun>[] {
  return [
    { title: 'Run', class: 'lead run-id', cell: (run) => <RunLink stream={stream} run={run} /> },
    { title: 'State', cell: ({ state }) => <RunStatus state={state} /> },
    { title: 'Tenant', class: 'run-id', cell: ({ tenant }) => <span class="clip">{tenant ?? NO_VALUE}</span> },
    { title: 'Created', cell: ({ createdAt }) => timeOf(createdAt) },
    { title: 'Wakes or ended', cell: ({ wakeAt, endedAt }) => timeOf(wakeAt ?? endedAt) ?? NO_VALUE },
    { title: 'Detail', class: 'fill', cell: detailOf },
  ];
}

export function RunsPage({ path }: { path: Named }): VNode {
  const { stream, name: task } = path;
  const route = useRoute().query;
  const state = RUN_STATES.find((each) => each === route.get('state'));
  const tenant = route.get('tenant') ?? undefined;
  const after = route.get('after') ?? undefined;
  const selection = { state, tenant, after, limit: PAGE_SIZE };
  const query = useQuery(
    [path, selection],
    (signal) => listRuns(runStoreOf(stream, signal), task, selection),
    SLOW_POLL_MS,
  );
  const states = (
    <Segments
      label="State"
      options={[ALL, ...RUN_STATES.map((each) => STATES[each].label)]}
      value={state === undefined ? ALL : STATES[state].label}
      onChange={(label) => navigate(withQuery({ state: label === ALL ? '' : label.toLowerCase(), after: '' }))}
    />
  );
  const filter = async (values: Values): Promise<void> =>
    navigate(withQuery({ tenant: values.optional('tenant'), after: '' }));
  const order = state === 'waiting' ? 'In the order in which they wake' : 'The most recently changed first';
  return (
    <Page title={task} subtitle={`Task of stream ${stream}`} actions={<FindRunButton path={path} />}>
      <div class="run-filter">
        {states}
        <Form key={tenant} submit="Filter" onSubmit={filter}>
          <TextField label="Tenant" name="tenant" defaultValue={tenant} />
        </Form>
      </div>
      <Card title="Runs" subtitle={order}>
        <Loaded query={query}>
          {(runs) => (
            <>
              <Table
                columns={columnsOf(stream)}
                rows={runs}
                rowKey={({ id }) => id}
                empty={<Empty title="No run matches" />}
              />
              <Pager
                targets={{
                  First: after && withQuery({ after: '' }),
                  Next: runs.length === PAGE_SIZE && withQuery({ after: runs.at(-1)?.cursor }),
                }}
              />
            </>
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

function FindRunButton({ path: { stream, name: task } }: { path: Named }): VNode {
  const find = async (values: Values): Promise<string> => {
    const run = await loadRun(stream, { task, id: values.text('id') });
    navigate(runHref(stream, run));
    return `Found run ${run.id}`;
  };
  return (
    <FormButton label="Find run" submit="Find" icon="search" run={find}>
      <TextField label="Run id" name="id" required />
    </FormButton>
  );
}
