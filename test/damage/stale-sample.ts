import assert from 'node:assert/strict';
import { cpSync, readdirSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { FlotillaClient } from '../../src/client/index.ts';
import type { Cluster } from '../support/processes/cluster.ts';
import type { ClusterNode } from '../support/processes/cluster-node.ts';
import { until } from '../support/until.ts';
import { MORE_THAN_A_SEGMENT, ProducedEvents } from './producing.ts';
import type { KnownEvent } from './read-checker.ts';
import type { StaleCopies } from './stale-cases.ts';
import { caughtUp } from './three-nodes.ts';

/** These streams are written concurrently, so their records go through the journal. */
const JOURNALED_STREAMS = Array.from({ length: 8 }, (_, at) => `journaled-${at + 1}`);
/** The stale journal is longer than the current one, so its length alone does not reveal it. */
const STALE_JOURNAL_BYTES = 100_000;
const EVENTS_AT_FIRST = 500;
const LAST_EVENTS = 10;

/** The data directory of a killed cluster, and stale copies of the victim's part of it. */
export interface StaleSample {
  readonly dataDir: string;
  readonly copies: StaleCopies;
  /** The acknowledged events by stream. */
  readonly known: ReadonlyMap<string, readonly KnownEvent[]>;
}

/**
 * Runs a cluster until the victim has acknowledged events that its stale copies lack: in a segment, in the journal and
 * in group 0. `lagging` is killed before these events are appended, so only the victim's vote could elect a leader that
 * lacks them.
 */
export async function makeStaleSample(
  cluster: Cluster,
  victim: ClusterNode,
  lagging: ClusterNode | undefined,
): Promise<StaleSample> {
  const folder = join(cluster.dataDir, `node-${victim.actor}`);
  const save = (from: string, name: string): string => {
    const path = join(dirname(cluster.dataDir), name);
    cpSync(from, path, { recursive: true });
    return path;
  };
  const copyAndRestart = async (name: string): Promise<string> => {
    await caughtUp(cluster);
    await victim.kill('SIGKILL');
    const path = save(folder, name);
    await cluster.start();
    return path;
  };
  const journalBytes = (): number => statSync(join(folder, 'groups/journal'), { throwIfNoEntry: false })?.size ?? 0;
  const groups = (): string[] => readdirSync(join(folder, 'groups')).filter((name) => /^\d+$/.test(name));

  await cluster.start();
  const client = cluster.client({ timeoutMs: 60_000 });
  const produced = new ProducedEvents(client);
  const journaled = new JournaledEvents(client);
  for (const name of [...JOURNALED_STREAMS, 'deleted']) await client.createStream(name);
  const deletedGroup = String(JOURNALED_STREAMS.length + 2);
  await produced.produce(EVENTS_AT_FIRST);
  await produced.trim();
  const early = await copyAndRestart('early');
  await produced.produce(2 * MORE_THAN_A_SEGMENT);
  await copyAndRestart('between');
  await produced.produce(LAST_EVENTS);
  await until('the journal has grown', () => journaled.append(2000).then(() => journalBytes() >= STALE_JOURNAL_BYTES));
  const recent = await copyAndRestart('recent');

  await client.deleteStream('deleted');
  await until('the deleted replica is gone', () => !groups().includes(deletedGroup));
  await journaled.append(1);
  await caughtUp(cluster);
  await lagging?.kill('SIGKILL');
  await client.createStream('created');
  const { firstId } = await client.forStream('created').produce({ namespace: '/created', data: 'last' });
  // Wait for the elections, so that the last appends are concurrent.
  await journaled.append(1);
  // Otherwise the journal would also hold the default stream's events, and mask a stale segment.
  await until('the journal is drained', () => journalBytes() === 0);
  await produced.produce(LAST_EVENTS);
  for (let round = 0; round < LAST_EVENTS; round++) await journaled.append(1);
  await until('the journal is in use', () => journalBytes() > 0 || journaled.append(1).then(() => false));
  await Promise.all(cluster.running.map((node) => node.kill('SIGKILL')));
  await client.close();
  assert.ok(journalBytes() > 0, 'the journal was drained before the node was killed');
  const known = new Map<string, readonly KnownEvent[]>([
    ['default', produced.known],
    ...journaled.known,
    ['created', [{ id: firstId, namespace: '/created', data: 'last' }]],
  ]);
  return { dataDir: save(cluster.dataDir, 'sample'), copies: { early, recent, deletedGroup }, known };
}

class JournaledEvents {
  readonly known = new Map<string, KnownEvent[]>(JOURNALED_STREAMS.map((name) => [name, []]));
  private readonly clients: ReadonlyMap<string, FlotillaClient>;

  constructor(client: FlotillaClient) {
    this.clients = new Map(JOURNALED_STREAMS.map((name) => [name, client.forStream(name)]));
  }

  /** Appends one event to every stream at once. */
  async append(bytes: number): Promise<void> {
    await Promise.all(
      [...this.clients].map(async ([name, client]) => {
        const known = this.known.get(name) ?? assert.fail();
        const event = { namespace: '/journaled', data: `${name} ${known.length} ${'x'.repeat(bytes)}` };
        known.push({ id: (await client.produce(event)).firstId, ...event });
      }),
    );
  }
}
