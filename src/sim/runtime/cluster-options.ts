import type { Random } from '../../base/index.ts';
import type { PersistRequest } from '../../raft-group/index.ts';
import type { LevelStorage, StorageOptions } from '../../storage/index.ts';
import type { Stream } from '../../stream/index.ts';
import type { SimulationStats } from '../stats.ts';
import type { Packet } from './process.ts';

/**
 * A bug that is injected into the nodes to verify that the checks detect it. Each hook is an injection point. Hooks
 * that take a stream are called only for the stream's Raft group.
 */
export interface PlantedBug {
  /** Whether the bug needs conditional appends or consumer groups. Other bugs are found sooner without them. */
  readonly concernsClients?: true;
  /** Whether the bug needs commands with tags and queries. Every seed then has them. */
  readonly concernsTags?: true;
  /** Whether the bug needs quarantined replicas. */
  readonly concernsQuarantine?: true;
  /** Whether the bug needs stale files. Every seed then injects them and uses the journal. */
  readonly concernsStaleFiles?: true;
  /** Enables erasures in every run. */
  readonly concernsErasure?: true;
  /** Makes replicas copy logs from their peers in every run. */
  readonly concernsLogCopies?: true;
  /** Enables copies of indexes in every run. */
  readonly concernsIndexCopies?: true;
  /** Called before a node opens its storage. */
  readonly opening?: (options: StorageOptions) => Promise<StorageOptions>;
  /** Called after a stream is constructed and before it starts. */
  readonly started?: (stream: Stream, storage: LevelStorage) => void;
  readonly beforeStep?: (stream: Stream, packet: Packet) => void;
  readonly afterInput?: (stream: Stream) => void;
  readonly sending?: (stream: Stream, packet: Packet) => Packet;
  readonly storing?: (requests: readonly PersistRequest[]) => readonly PersistRequest[];
  /** Accepts any outsider that claims a member's ids. */
  readonly acceptsOutsiders?: boolean;
}

export interface SimulatedClusterOptions {
  readonly seed: number;
  readonly random: Random;
  readonly founders: number;
  readonly spares: number;
  readonly segmentBytes: number;
  readonly cacheBytes: number;
  /** Whether idle Raft groups quiesce. */
  readonly quiescence: boolean;
  /** Whether heartbeats are sparse regardless of the number of active Raft groups. */
  readonly sparseHeartbeats?: boolean;
  /** See `Settings`. With the default, the clients would keep almost every follower from becoming passive. */
  readonly passiveAfterMs?: number | undefined;
  /** Whether all small appends go through the journal. Two Raft groups would not use it otherwise. */
  readonly usesJournal?: boolean;
  /** Default: more than any simulated log holds. */
  readonly logCopyBacklogBytes?: number | undefined;
  /** Whether replicas copy their indexes from peers. */
  readonly copiesIndexes?: boolean;
  readonly stats: SimulationStats;
  readonly bug: PlantedBug | undefined;
}
