import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as v from 'valibot';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';

const NAMESPACES = 10;
const EVENTS = 200;
const LEASE_MS = 1000;

const Pulled = v.object({
  deliveries: v.array(v.object({ deliveryId: v.number(), attempt: v.number(), event: v.object({ data: v.string() }) })),
});
type Deliveries = v.InferOutput<typeof Pulled>['deliveries'];

class Worker {
  private readonly nodes: readonly ClusterNode[];
  private at: number;

  constructor(nodes: readonly ClusterNode[], at: number) {
    this.nodes = nodes;
    this.at = at;
  }

  /** Returns undefined and switches to the next node if the request fails or its outcome is unknown. */
  private async post(path: string, body: unknown): Promise<unknown> {
    const { port } = this.nodes[this.at % this.nodes.length] as ClusterNode;
    const url = `http://127.0.0.1:${port + 1000}/v1/streams/default/groups/jobs/${path}`;
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) }).catch(() => undefined);
    if (response?.ok === true) return await response.json();
    this.at++;
    return undefined;
  }

  async pull(): Promise<Deliveries> {
    const answer = await this.post('pull', { limit: 7, waitMs: 500 });
    return answer === undefined ? [] : v.parse(Pulled, answer).deliveries;
  }

  async acknowledge(deliveries: Deliveries): Promise<boolean> {
    const answer = await this.post('ack', { acknowledge: deliveries.map(({ deliveryId }) => deliveryId) });
    return answer !== undefined;
  }
}

test(
  'HTTP pull delivers every event in namespace order and never redelivers an acknowledged one',
  withReadyCluster({}, async (cluster) => {
    const client = cluster.client();
    const group = client.group('jobs', { ackTimeoutMs: LEASE_MS });
    await group.create();
    const events = Array.from({ length: EVENTS }, (_, at) => ({
      namespace: `/jobs/${at % NAMESPACES}`,
      data: `${at}`,
    }));
    for (let at = 0; at < EVENTS; at += 50) await client.append(events.slice(at, at + 50));

    const done = new Set<number>();
    /** Jobs whose acknowledgement got no response, and which may be redelivered. */
    const uncertain = new Set<number>();
    const work = async (at: number): Promise<void> => {
      const worker = new Worker(cluster.nodes, at);
      while ((await group.info()).lag > 0) {
        const deliveries = await worker.pull();
        const jobs = deliveries.map(({ event }) => Number(event.data));
        for (const job of jobs) {
          assert.ok(!done.has(job), `event ${job} was redelivered`);
          const before = Array.from(
            { length: Math.floor(job / NAMESPACES) },
            (_, turn) => job - (turn + 1) * NAMESPACES,
          );
          assert.ok(
            before.every((each) => done.has(each) || uncertain.has(each) || jobs.includes(each)),
            `event ${job} overtook another`,
          );
        }
        // Some deliveries are deliberately left unacknowledged.
        if (jobs.length === 0 || jobs[0] === undefined || (jobs[0] % 20 === 3 && deliveries[0]?.attempt === 1))
          continue;
        for (const job of jobs) uncertain.add(job);
        if (!(await worker.acknowledge(deliveries))) continue;
        for (const job of jobs) {
          uncertain.delete(job);
          done.add(job);
        }
      }
    };
    const working = Promise.all([0, 1, 2].map(work));
    await (await cluster.leader()).kill('SIGKILL');
    await working;
    assert.equal(done.size + uncertain.size, EVENTS);
  }),
);
