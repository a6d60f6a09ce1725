import { cpSync } from 'node:fs';
import { actorId } from '../../src/base/index.ts';
import type { CheckpointStore, FlotillaClient } from '../../src/client/index.ts';
import { encodeMembership, sealRecord } from '../../src/codecs/index.ts';
import { latestOf, openFolder } from '../../src/offline/new-cluster-membership.ts';
import { memberFolder } from '../../src/offline/repair/rebuild/plan.ts';
import { DEFAULT_GROUP } from '../../src/stream/index.ts';

/** Copies a stopped single node, and gives the copy a second voter that is lost. That is cheaper than a cluster. */
export async function copyAsSurvivor(from: string, dataDir: string, actor = 1): Promise<void> {
  cpSync(from, dataDir, { recursive: true });
  const storage = await openFolder(await memberFolder({ dataDir, actor }));
  const { tail, memberships } = storage.group(DEFAULT_GROUP).recovered;
  const { voters, members, ...rest } = latestOf(memberships);
  const lost = { actor: actorId(actor + 1), instance: '2'.repeat(32) };
  const payload = encodeMembership({ ...rest, voters: [...voters, lost.actor], members: [...members, lost] });
  const header = { term: tail.term, eventCount: 0, payloadBytes: payload.byteLength };
  const record = sealRecord(tail, { kind: 'configuration', ...header }, (target) => target.set(payload));
  await storage.persist([{ group: DEFAULT_GROUP, records: [record] }]);
  await storage.close();
}

/** An application's database, which outlives the cluster. */
export class Database implements CheckpointStore<undefined> {
  checkpoint = '';

  load(): string {
    return this.checkpoint;
  }

  transaction(work: (transaction: undefined) => Promise<void>): Promise<void> {
    return work(undefined);
  }

  compareAndSet(_: undefined, expected: string, next: string): boolean {
    if (this.checkpoint !== expected) return false;
    this.checkpoint = next;
    return true;
  }
}

/** Runs a projection until it has caught up, and returns the ids that it handled. */
export async function catchUp(client: FlotillaClient, name: string, checkpoint?: Database): Promise<string[]> {
  const projection = client.projection(name, { glob: '/orders/**' });
  const [ids, stop] = [[] as string[], new AbortController()];
  const options = { signal: stop.signal, reset: () => undefined, ...(checkpoint && { checkpoint }) };
  const running = projection.run((events) => void ids.push(...events.map(({ id }) => id)), options);
  try {
    await Promise.race([running, projection.waitFor(undefined, { signal: stop.signal })]);
  } finally {
    stop.abort();
    await running;
  }
  return ids;
}

export async function idsOf(events: AsyncIterable<{ readonly id: string }>): Promise<string[]> {
  const ids: string[] = [];
  for await (const { id } of events) ids.push(id);
  return ids;
}

export function counterOf(id: string | undefined): number {
  return Number(id?.slice(0, 20) ?? 0);
}
