import { randomBytes } from 'node:crypto';
import { FlotillaError } from '../../base/index.ts';
import type { ObjectStore } from '../../object-store/index.ts';
import type { Removal } from '../../state-machines/stream/index.ts';
import { DeltaWriter } from './delta-writer.ts';
import { HistoryObjects } from './history-objects.ts';
import type { StreamState } from './history-state.ts';
import { damagesOf, isSweptBefore, loadView } from './history-view.ts';
import { pendingErasures } from './lineage.ts';
import { Maintenance, NO_REMOVALS } from './maintenance.ts';

interface BucketErasure {
  readonly history: string;
  /** By incarnation. */
  readonly streams: ReadonlyMap<string, Removal>;
  /** Whether to delete the events now. Otherwise the cluster that maintains the history does, after its purge delay. */
  readonly purges: boolean;
  readonly utcMs: () => number;
}

/** A running cluster's merge can win against the purge, which is then repeated. */
const PURGE_ATTEMPTS = 5;

/** Records an erasure in a history, without a cluster. Every later restore applies it. */
export async function eraseInHistory(store: ObjectStore, erasure: BucketErasure): Promise<void> {
  const { history, streams, purges, utcMs } = erasure;
  const id = `backup-${randomBytes(4).toString('hex')}`;
  const objects = new HistoryObjects({ store }, history);
  const deltas = new DeltaWriter(objects, await loadView(objects), utcMs);
  const erasures = [...streams].map(([incarnation, { counters, recurring }]) => ({
    id,
    incarnation,
    ranges: [...counters.ranges()],
    ...(recurring.size > 0 && { recurring: { records: recurring.encode(), through: 0 } }),
  }));
  // Write the erasures twice, because no cluster could upload them again if one object were lost.
  for (let copy = 0; copy < 2; copy++) await deltas.finish({ erasures });
  if (!purges) return;

  const maintenance = new Maintenance({ store, utcMs, keepMs: 0, graceMs: 0 }, history);
  const due = (stream: StreamState) => pendingErasures(stream).filter((each) => each.id === id);
  let { view } = deltas;
  for (let attempt = 0; attempt < PURGE_ATTEMPTS; attempt++) {
    view = await maintenance.run(view, { ...NO_REMOVALS, due });
    const stored = view.state.streams.flatMap((stream) => stream.erasures);
    if (stored.every((each) => each.id !== id || isSweptBefore(view, each.purgedIn))) return;
  }
  const [damage = damagesOf(objects, view)[0]?.message] = maintenance.damages;
  const message = 'the erasure is recorded, but its events are not yet deleted';
  if (maintenance.refusal) throw new FlotillaError('BACKUP_UNAVAILABLE', `${message}: ${maintenance.refusal.message}`);
  if (damage !== undefined) throw new FlotillaError('DATA_LOSS', `${message}: ${damage}`);
  throw new FlotillaError('NOT_READY', `${message}, because a cluster is merging the backup: run the command again`);
}
