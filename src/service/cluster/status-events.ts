import type { ActorId } from '../../base/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { Call, Dispatcher } from '../context/dispatcher.ts';

/** An event that a node publishes about itself or its clients. */
export interface StatusEvent {
  /** The namespace, relative to `/$status/`. */
  readonly topic: string;
  readonly type: string;
  /** Encoded as JSON. */
  readonly data: Readonly<Record<string, unknown>>;
}

interface WriteRequest {
  readonly stream: string;
  /** The reporting node. */
  readonly actor: ActorId;
  readonly events: readonly StatusEvent[];
}

/** Clients cannot write under this prefix. */
const STATUS = '/$status';

/** Appends status events. The stream's leader builds them, so this call cannot write outside `/$status`. */
export class StatusUseCases {
  readonly write: Call<WriteRequest, void>;

  constructor(dispatcher: Dispatcher) {
    this.write = dispatcher.register(OPERATIONS.writeStatusEvents, async ({ stream }, { actor, events }) => {
      await stream.appendOwn(
        actor,
        events.map(({ topic, type, data }) => ({
          namespace: `${STATUS}/${topic}`,
          type,
          contentType: 'application/json',
          data: Buffer.from(JSON.stringify(data)),
        })),
      );
    });
  }
}
