import { type ActorId, firstWhere, type GroupId, type NodeInstance } from '../../base/index.ts';
import type { InitialSettings } from '../stream/index.ts';

/** A stream and the Raft group that it runs on. */
export interface CatalogueEntry {
  readonly name: string;
  /** Never reused for another stream. */
  readonly group: GroupId;
  /** Identifies this stream's history, as 32 hexadecimal digits. A recreated stream has a different incarnation. */
  readonly incarnation: string;
  /** Absent if every member has a replica. */
  readonly placement?: Placement;
  /** The settings that the stream's first leader applies. The current settings are in the stream's own log. */
  readonly initialSettings?: InitialSettings;
  /** The member that is restoring the stream from a backup. No other member has a replica until it finishes. */
  readonly restoredBy?: ActorId;
}

/** The desired placement of a stream's replicas. */
export interface Placement {
  /** The requested number of replicas. If the cluster has fewer members than this, the stream has fewer replicas. */
  readonly wanted: number;
  /** The members that have a replica or are assigned one. */
  readonly replicas: readonly ActorId[];
  /** The preferred leader, one of `replicas`. */
  readonly leader: ActorId;
  /**
   * The members that the stream was created on. Their replicas start with this list as the Raft configuration before
   * the first record. Empty for a restored stream.
   */
  readonly founders: readonly NodeInstance[];
  /**
   * Members whose replicas were added later and start without the `founders` configuration. This includes a founder
   * that lost its replica and was assigned a new one.
   */
  readonly later: readonly ActorId[];
  /** Members that previously had a replica. Absent if the stream has never moved. */
  readonly former?: readonly ActorId[];
}

/** A request to create a stream. The state machine turns it into a {@link CatalogueEntry}. */
export interface NewStream extends Pick<CatalogueEntry, 'name' | 'incarnation' | 'initialSettings' | 'restoredBy'> {
  readonly replicas: number;
  /** Unreachable members, which get a replica only if no other member can take it. */
  readonly unreachable: readonly ActorId[];
  /** Breaks ties between members with the same number of replicas. Absent if no member reported its usage. */
  readonly storedMebibytes?: StoredMebibytes;
}

/** The disk space used by each member's replicas, by actor id. Members that did not report it are omitted. */
export type StoredMebibytes = Readonly<Record<number, number>>;

interface Catalogue {
  /** Sorted by Raft group id, which is creation order. */
  readonly streams: readonly CatalogueEntry[];
}

/** Finds a stream by name, ignoring case. */
export function streamNamed({ streams }: Catalogue, name: string): CatalogueEntry | undefined {
  const sought = name.toLowerCase();
  return streams.find((entry) => entry.name.toLowerCase() === sought);
}

/** Finds the stream that runs on a Raft group. */
export function streamOf({ streams }: Catalogue, group: GroupId): CatalogueEntry | undefined {
  const entry = streams[firstWhere(streams, (each) => each.group >= group)];
  return entry?.group === group ? entry : undefined;
}

/** Whether a member has a replica of a stream or is assigned one. */
export function isHeldBy({ placement }: CatalogueEntry, actor: ActorId): boolean {
  return placement === undefined || placement.replicas.includes(actor);
}

/** Whether a stream's Raft configuration might list a member. Removing the member only has to wait for such streams. */
export function mayListMember(entry: CatalogueEntry, actor: ActorId): boolean {
  return isHeldBy(entry, actor) || entry.placement?.former?.includes(actor) === true;
}
