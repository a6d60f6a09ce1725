import type { ActorId } from '../../base/index.js';
import type { LeaderCall, LeaderCalls } from '../routing/leader-calls.js';

/** What a node has to tell of itself and of its callers. */
export interface StatusEvent {
  /** Below `/$status/`. */
  readonly topic: string;
  readonly type: string;
  /** Goes out as JSON. */
  readonly data: Readonly<Record<string, unknown>>;
}

interface WriteRequest {
  readonly stream: string;
  /** The node that tells. */
  readonly actor: ActorId;
  readonly events: readonly StatusEvent[];
}

/** Below it no client writes. */
const STATUS = '/$status';

/** Events of the nodes themselves: their stream's leader makes them, so that nothing else can be written there. */
export class StatusUseCases {
  readonly write: LeaderCall<WriteRequest, void>;

  constructor(leader: LeaderCalls) {
    this.write = leader.define({
      name: 'status.write',
      action: 'admin',
      run: async (stream, { actor, events }) => {
        await stream.appendOwn(
          actor,
          events.map(({ topic, type, data }) => ({
            namespace: `${STATUS}/${topic}`,
            type,
            contentType: 'application/json',
            data: Buffer.from(JSON.stringify(data)),
          })),
        );
      },
    });
  }
}
