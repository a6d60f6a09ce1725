import type { VNode } from 'preact';
import { api, dataOf } from '../api/client.ts';
import type { TracedEvent } from '../api/types.ts';
import { POLL_MS, useQuery } from '../state/query.ts';
import { Empty, Loaded } from '../ui/feedback.tsx';
import { Card } from '../ui/layout.tsx';
import { EventLink, TypeBadge } from './event-table.tsx';
import { Namespace } from './namespace.tsx';

const ANCESTORS = 20;
const DESCENDANTS = 200;

export function CausationTree({ stream, id }: { stream: string; id: string }): VNode {
  const tree = useQuery(
    [stream, id],
    async (signal) => {
      const trace = (query: { up?: boolean; limit: number }) =>
        dataOf(api.GET('/v1/streams/{stream}/events/{id}/trace', { params: { path: { stream, id }, query }, signal }));
      const [up, down] = await Promise.all([trace({ up: true, limit: ANCESTORS }), trace({ limit: DESCENDANTS })]);
      const byId = new Map([...up.events, ...down.events].map((event) => [event.id, event]));
      const events = [...byId.values()];
      return {
        events,
        roots: events.filter(({ parentId = '' }) => !byId.has(parentId)),
        truncated: up.truncated || down.truncated,
      };
    },
    POLL_MS,
  );
  return (
    <Card
      title="Causation"
      subtitle={tree.data?.truncated && 'This is part of a larger tree. Open an event to continue from there.'}
    >
      <Loaded query={tree}>
        {({ events, roots }) =>
          events.length > 1 ? (
            <div class="causation">
              <Branches level={roots} events={events} current={id} />
            </div>
          ) : (
            <Empty title="No related events" />
          )
        }
      </Loaded>
    </Card>
  );
}

interface BranchesProps {
  readonly level: readonly TracedEvent[];
  readonly events: readonly TracedEvent[];
  readonly current: string;
}

function Branches({ level, events, current }: BranchesProps): VNode | null {
  if (level.length === 0) return null;
  return (
    <ul>
      {level.map(({ id, namespace, type }) => (
        <li key={id}>
          <div aria-current={id === current}>
            <EventLink id={id} />
            <Namespace name={namespace} />
            {type && <TypeBadge type={type} />}
          </div>
          <Branches level={events.filter(({ parentId }) => parentId === id)} events={events} current={current} />
        </li>
      ))}
    </ul>
  );
}
