import type { Random } from '../../base/index.js';
import type { PersistRequest } from '../../raft-group/index.js';
import type { LevelStorage } from '../../storage/index.js';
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
  readonly figures: Figures;
  readonly bug: PlantedBug | undefined;
}
