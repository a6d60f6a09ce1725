import { type ActorId, firstWhere, type GroupId, type Seat } from '../../base/index.js';
import type { InitialSettings } from '../stream/index.js';

/** A stream of the cluster, and the Raft group that it runs on. */
export interface CatalogueEntry {
  readonly name: string;
  /** Never given to another stream. */
  readonly group: GroupId;
  /** 32 hexadecimal digits. */
  readonly incarnation: string;
  /** Absent: it is on every member. */
  readonly placement?: Placement;
  /** What its first leader gives it; absent: none. What is in force is in the stream's own log. */
  readonly initialSettings?: InitialSettings;
  /** The member that fills it with a backup: until it has, nobody else has a replica. Absent: the stream is there. */
  readonly restoredBy?: ActorId;
}

/** Where the replicas of a stream are. */
export interface Placement {
  /** So many were asked for; there are fewer where the cluster has fewer members. */
  readonly wanted: number;
  /** The actors that have one, or are to get one. */
  readonly replicas: readonly ActorId[];
  /** Of these, the one that leads where it can. */
  readonly leader: ActorId;
  /**
   * The members of its group before the first record, none for a stream that was restored: a replica of one of them
   * begins with these …
   */
  readonly founders: readonly Seat[];
  /** … but for the replicas that came later: a founder from which the stream has moved away is one like others. */
  readonly later: readonly ActorId[];
  /** The members from which it has moved away; absent: it has never moved. */
  readonly former?: readonly ActorId[];
}

/** A stream that is to be made: what the machine makes of it is a {@link CatalogueEntry}. */
export interface NewStream extends Pick<CatalogueEntry, 'name' | 'incarnation' | 'initialSettings' | 'restoredBy'> {
  readonly replicas: number;
  /** Members that could not be reached: they get a replica only where there is nobody else. */
  readonly unreachable: readonly ActorId[];
  /** It decides among members with equally many replicas. Absent: no member has told. */
  readonly storedMebibytes?: StoredMebibytes;
}

/** What the replicas of each member take on its disk, by actor id. A member that has not told is absent. */
export type StoredMebibytes = Readonly<Record<number, number>>;

interface Catalogue {
  /** Ascending by group, which is the order in which they were made. */
  readonly streams: readonly CatalogueEntry[];
}

/** The stream of this name, without regard to case; undefined where there is none. */
export function streamNamed({ streams }: Catalogue, name: string): CatalogueEntry | undefined {
  const sought = name.toLowerCase();
  return streams.find((entry) => entry.name.toLowerCase() === sought);
}

/** The stream that runs on a group; undefined where there is none, or not yet. */
export function streamOf({ streams }: Catalogue, group: GroupId): CatalogueEntry | undefined {
  const entry = streams[firstWhere(streams, (each) => each.group >= group)];
  return entry?.group === group ? entry : undefined;
}

/** Whether a member has a replica of a stream, or is to get one. */
export function isHeldBy({ placement }: CatalogueEntry, actor: ActorId): boolean {
  return placement === undefined || placement.replicas.includes(actor);
}

/** Whether the configuration of a stream's group may name a member: no other stream has to let it go. */
export function mayName(entry: CatalogueEntry, actor: ActorId): boolean {
  return isHeldBy(entry, actor) || entry.placement?.former?.includes(actor) === true;
}
