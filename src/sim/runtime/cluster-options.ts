import type { Random } from '../../base/index.js';
import type { PersistRequest } from '../../raft-group/index.js';
import type { LevelStorage, StorageOptions } from '../../storage/index.js';
import type { Stream } from '../../stream/index.js';
import type { Figures } from '../figures.js';
import type { Packet } from './process.js';

/**
 * A defect to be planted into the nodes of a run, to see the checks find it. Each hook is a place where it may sit;
 * those with a stream are told of its group only.
 */
export interface PlantedBug {
  /** It shows only where there are conditions and groups; others are found sooner without these. */
  readonly concernsClients?: true;
  /** It shows only if replicas are quarantined. */
  readonly concernsQuarantine?: true;
  /** It shows only with stale files. Every seed then has them, and uses the journal. */
  readonly concernsStaleFiles?: true;
  /** A node is about to open its storage. */
  readonly opening?: (options: StorageOptions) => Promise<StorageOptions>;
  /** A stream was made; it has not begun. */
  readonly started?: (stream: Stream, storage: LevelStorage) => void;
  readonly beforeStep?: (stream: Stream, packet: Packet) => void;
  readonly afterInput?: (stream: Stream) => void;
  readonly sending?: (stream: Stream, packet: Packet) => Packet;
  readonly storing?: (requests: readonly PersistRequest[]) => readonly PersistRequest[];
  /** A stranger that names a member's ids passes for that member. */
  readonly letsOutsidersIn?: boolean;
}

export interface ClusterOptions {
  readonly seed: number;
  readonly random: Random;
  readonly founders: number;
  readonly spares: number;
  readonly segmentBytes: number;
  readonly cacheBytes: number;
  /** Whether a group in which nothing happens quiesces. */
  readonly quiescence: boolean;
  /** Whether heartbeats are sparse however few groups are awake. */
  readonly sparseHeartbeats?: boolean;
  /** Whether all small appends go through the journal. Two Raft groups would not use it otherwise. */
  readonly usesJournal?: boolean;
  readonly figures: Figures;
  readonly bug: PlantedBug | undefined;
}
