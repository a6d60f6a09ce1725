/** Consumers in a consumer group respond to events while they and the leaders are killed. */
import assert from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { FlotillaClient } from '../../src/client/index.ts';
import type { Cluster } from '../support/processes/cluster.ts';
import { until } from '../support/until.ts';

const MEMBERS = 8;
const NAMESPACES = 5000;
const BATCH = 1000;
const BATCHES_AT_ONCE = 8;
const MEMBER_LIVES_MS = 20_000;
/** Every nth kill targets a leader instead of a consumer. */
const LEADER_ONE_OF = 5;
const MEMBER = fileURLToPath(new URL('group-member.ts', import.meta.url));

function join({ nodes }: Cluster): ChildProcess {
  return fork(
    MEMBER,
    nodes.map(({ address }) => address),
  );
}

/** Processes `count` events under kills, and checks that each has exactly one response. */
export async function groupWork(
  cluster: Cluster,
  count: number,
  print: (row: Record<string, unknown>) => void,
): Promise<void> {
  await cluster.start();
  const client = cluster.client();
  const group = client.group('work', { glob: '/jobs/*' });
  await group.create();
  const members = Array.from({ length: MEMBERS }, () => join(cluster));

  async function fill(): Promise<void> {
    for (let next = 0; next < count;) {
      const batches = [];
      for (let at = 0; at < BATCHES_AT_ONCE && next < count; at++, next += BATCH) {
        const size = Math.min(BATCH, count - next);
        const events = Array.from({ length: size }, (_, n) => ({
          namespace: `/jobs/${(next + n) % NAMESPACES}`,
          data: String(next + n),
        }));
        batches.push(client.append(events));
      }
      await Promise.all(batches);
    }
  }

  const filled = fill();
  // A failure is reported when the promise is awaited below.
  filled.catch(() => undefined);
  let killedMembers = 0;
  let killedLeaders = 0;
  for (let round = 1, acknowledged = 0; acknowledged < count; round++) {
    await sleep((Math.random() * MEMBER_LIVES_MS * 2) / MEMBERS);
    if (round % LEADER_ONE_OF === 0) {
      const leader = await cluster.leader();
      await leader.kill('SIGKILL');
      leader.start();
      killedLeaders++;
      await cluster.ready();
    } else {
      const place = Math.floor(Math.random() * MEMBERS);
      members[place]?.kill('SIGKILL');
      members[place] = join(cluster);
      killedMembers++;
    }
    const info = await group.info();
    ({ acknowledged } = info);
    if (round % (2 * LEADER_ONE_OF) === 0) {
      const { lag, inFlight, redelivered } = info;
      print({ acknowledged, lag, inFlight, redelivered, killedMembers, killedLeaders });
    }
  }
  await filled;
  for (const member of members) member.kill();

  await requireOneResponseEach(client, count);
  print({ events: count, answers: count, killedMembers, killedLeaders });
}

/** Pauses one of two consumers with SIGSTOP for `seconds`, under full load. */
export async function pausedConsumer(
  cluster: Cluster,
  seconds: number,
  print: (row: Record<string, unknown>) => void,
): Promise<void> {
  await cluster.start();
  const client = cluster.client();
  const group = client.group('work', { glob: '/jobs/*' });
  await group.create();
  const [stopped, working] = [join(cluster), join(cluster)];
  try {
    await until('both consumers have joined', async () => (await group.info()).members.length === 2);
    stopped.kill('SIGSTOP');
    let count = 0;
    const next = () => ({ namespace: `/jobs/${count % NAMESPACES}`, data: String(count++) });
    for (let tenth = 1; tenth <= 10; tenth++) {
      for (const endMs = performance.now() + seconds * 100; performance.now() < endMs; await sleep(200))
        for (const { acknowledged } = await group.info(); count < acknowledged + 4 * NAMESPACES;)
          await client.append(Array.from({ length: BATCH }, next));
      const { acknowledged, redelivered } = await group.info();
      print({
        acknowledged,
        redelivered,
        residentMB: cluster.nodes.map((node) => Math.round(node.residentBytes() / 1e6)),
      });
    }
    await until('the other consumer has finished', async () => (await group.info()).acknowledged === count, {
      timeoutMs: 300_000,
    });
    await requireOneResponseEach(client, count);
    print({ events: count, answers: count });
  } finally {
    for (const member of [stopped, working]) member.kill('SIGKILL');
  }
}

async function requireOneResponseEach(client: FlotillaClient, count: number): Promise<void> {
  const answers = new Uint8Array(count);
  for await (const events of client.readBatches({ glob: '/results' }))
    for (const event of events) {
      const number = Number(event.text());
      assert.equal(answers[number], 0, `event ${number} has a duplicate response: ${event.id}`);
      answers[number] = 1;
    }
  assert.equal(answers.indexOf(0), -1, 'an event has no response');
}
