/**
 * The objects of a history, below a folder named after it:
 *
 *     log/delta-SEQUENCE-TIME-RANDOM                 the new records of one round, for all streams
 *     log/history-0-TIME-RANDOM                      the history's origin
 *     log/manifest-GENERATION-TIME-RANDOM            the state after some deltas
 *     log/restart-0-TIME-RANDOM                      shows that the origin of this name replaces a lost backup
 *     data/upload-INDEX-CATALOGUE-RANDOM-INCARNATION a chunk that is too large for its delta
 *     data/single-GENERATION-TIME-RANDOM             one chunk, checkpoint or catalogue
 *     data/shared-GENERATION-TIME-RANDOM             small chunks and checkpoints of many streams
 *
 * Manifests sort after deltas. If a paged listing misses a delta because it was merged and deleted meanwhile, it
 * therefore includes the manifest that has the delta's records.
 */
const FOLDERS = {
  delta: 'log',
  history: 'log',
  manifest: 'log',
  restart: 'log',
  upload: 'data',
  single: 'data',
  shared: 'data',
};

export type ObjectKind = keyof typeof FOLDERS;

export interface ObjectName {
  readonly name: string;
  readonly kind: ObjectKind;
  /** The sequence number, the generation, or an upload's last log index. */
  readonly number: number;
  /** The time of writing in UTC milliseconds. For an upload, the index of a catalogue that lists its stream. */
  readonly stamp: number;
  /** Empty except for an upload. */
  readonly incarnation: string;
}

const NAME =
  /^(?:log|data)\/(delta|history|manifest|restart|upload|single|shared)-(\d{16})-(\d+)-[0-9a-f]{16}(?:-(\w+))?$/;

/** The start of the names of all objects with this kind and number. */
export function stemOf(kind: ObjectKind, number: number): string {
  return `${FOLDERS[kind]}/${kind}-${String(number).padStart(16, '0')}`;
}

/** Returns undefined for other objects, which are never read or deleted. */
export function parseName(name: string): ObjectName | undefined {
  const [, kind, number, stamp, incarnation = ''] = NAME.exec(name) ?? [];
  if (kind === undefined) return undefined;
  return { name, kind: kind as ObjectKind, number: Number(number), stamp: Number(stamp), incarnation };
}

export function restartOf(origin: ObjectName): ObjectName {
  return { ...origin, kind: 'restart', name: origin.name.replace(stemOf('history', 0), stemOf('restart', 0)) };
}

export function isKind(name: string, kind: ObjectKind): boolean {
  return name.startsWith(`${FOLDERS[kind]}/${kind}-`);
}

/** A history is named after its cluster id, followed by a branch if it has diverged from another one. */
export function isHistoryId(folder: string): boolean {
  return /^[0-9a-f]{32}(-\w+)?$/.test(folder);
}

export function clusterOfHistory(id: string): string {
  return id.slice(0, 32);
}
