import type { ActorId, GroupId } from '../../base/index.ts';

/** A run that a replica can send. */
export interface OfferedRun {
  /** The name of its manifest on that replica. */
  readonly name: string;
  readonly after: number;
  readonly last: number;
  /** Includes its `.purged` mark. */
  readonly purgedThrough: number;
}

/** Asks for a piece of a manifest or a `.part` file. With an empty name, it asks for the runs. */
export interface IndexRequest {
  readonly group: GroupId;
  readonly name: string;
  readonly position: number;
  readonly bytes: number;
}

export interface IndexResponse {
  /** Oldest first. None if the replica lacks its index. */
  readonly runs: readonly OfferedRun[];
  /** Empty if the file is no longer in use. */
  readonly content: Uint8Array;
}

export const NOTHING_TO_COPY: IndexResponse = { runs: [], content: new Uint8Array(0) };

export interface IndexTransport {
  /** Rejects with a FlotillaError if the member is unreachable. `signal` is aborted if it seems to hang. */
  fetchIndex(from: ActorId, request: IndexRequest, signal: AbortSignal): Promise<IndexResponse>;
}
