import { Semaphore, withTimeout } from '../../../async/index.ts';
import { type ActorId, FlotillaError, type GroupId, LIMITS } from '../../../base/index.ts';
import type { Clock } from '../../../raft-group/index.ts';
import type { IndexRequest, IndexResponse, IndexTransport, OfferedRun } from '../../base/index-transport.ts';

/** A peer that has timed out is not asked for this long, or each of a node's streams would wait for it in turn. */
const AVOIDED_MS = 10_000;

/** Reads the indexes of other nodes, for all streams of this one. */
export class PeerIndexes {
  /** Hold this during each request. It limits the files in memory, and the queue that counts toward a timeout. */
  readonly transfers = new Semaphore(LIMITS.indexCopiedFiles);
  private readonly transport: IndexTransport;
  private readonly clock: Clock;
  private readonly avoidedUntilMs = new Map<ActorId, number>();

  constructor(transport: IndexTransport, clock: Clock) {
    this.transport = transport;
    this.clock = clock;
  }

  async runsOf(peer: ActorId, group: GroupId): Promise<readonly OfferedRun[]> {
    return (await this.ask(peer, { group, name: '', position: 0, bytes: 0 })).runs;
  }

  /** Fills `target` with a part of a file. Returns false if the peer has deleted the file. */
  async read(peer: ActorId, request: Omit<IndexRequest, 'bytes'>, target: Uint8Array): Promise<boolean> {
    for (let done = 0; done < target.byteLength; done += LIMITS.indexPieceBytes) {
      const bytes = Math.min(LIMITS.indexPieceBytes, target.byteLength - done);
      const { content } = await this.ask(peer, { ...request, position: request.position + done, bytes });
      if (content.byteLength !== bytes) return false;
      target.set(content, done);
    }
    return true;
  }

  private async ask(peer: ActorId, request: IndexRequest): Promise<IndexResponse> {
    const { clock, transport, avoidedUntilMs } = this;
    if (clock.nowMs() >= (avoidedUntilMs.get(peer) ?? Number.NEGATIVE_INFINITY)) {
      const late = new AbortController();
      const response = await withTimeout(LIMITS.indexPieceMs, transport.fetchIndex(peer, request, late.signal), clock);
      if (response !== undefined) return response;
      avoidedUntilMs.set(peer, clock.nowMs() + AVOIDED_MS);
      late.abort();
    }
    throw new FlotillaError('UNREACHABLE', `actor ${peer} did not respond within ${LIMITS.indexPieceMs / 1000} s`);
  }
}
