/** Jobs in `/exports/TENANT/CLASS/ID`, each with a namespace of its own. */
import type { FlotillaClient, GroupOptions } from '../../src/client/index.ts';
import { BACKLOG_BATCH_EVENTS } from '../harness/backlog.ts';
import { times } from '../harness/load.ts';
import { REPEATED } from '../harness/payloads.ts';
import type { JobQueue } from './workers.ts';

export const FAIRNESS: GroupOptions = { fairness: { by: '/exports/{tenant}' } };
export const PRIORITIES: GroupOptions = { priorities: [{ glob: '/exports/*/urgent/**' }] };

const APPENDS_IN_FLIGHT = 4;

export async function fill(client: FlotillaClient, jobs: number, tenantOf: (job: number) => number): Promise<void> {
  const append = (first: number) =>
    client.append(
      times(Math.min(BACKLOG_BATCH_EVENTS, jobs - first), (at) => ({
        namespace: `/exports/t${tenantOf(first + at)}/bulk/${first + at}`,
        data: REPEATED,
      })),
    );
  const pending: Promise<unknown>[] = [];
  for (let first = 0; first < jobs; first += BACKLOG_BATCH_EVENTS)
    if (pending.push(append(first)) === APPENDS_IN_FLIGHT) await pending.shift();
  await Promise.all(pending);
}

/** A marked job is urgent, and the only job of its tenant. */
export function flotillaQueue(client: FlotillaClient, name: string, options: GroupOptions): JobQueue {
  const group = client.group(name, { subtree: '/exports', ...options });
  return {
    add: (mark) => client.produce({ namespace: `/exports/${mark}/urgent/1`, type: mark, data: REPEATED }),
    work: (handler, concurrency, signal) =>
      group.run(({ event }) => handler(event.type || undefined), { concurrency, signal }),
  };
}
