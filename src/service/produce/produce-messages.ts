import type { ActorId, FlotillaError } from '../../base/index.ts';
import type { NewBatch, Receipt } from './append-admission.ts';

/** A batch with the id that the producer uses to match its response. */
export interface NumberedBatch {
  /** A positive 64-bit integer, as a string to avoid losing precision. */
  readonly requestId: string;
  /** The batch, or the error that makes it invalid. */
  readonly batch: NewBatch | FlotillaError;
}

export type ProduceAnswer =
  | { readonly kind: 'receipt'; readonly requestId: string; readonly receipt: Receipt }
  | { readonly kind: 'failure'; readonly requestId: string; readonly failure: FlotillaError }
  /** A leader hint, with the other nodes that can accept batches. Addresses are HOST:PORT. */
  | {
      readonly kind: 'leader';
      readonly actor: ActorId;
      readonly address: string;
      readonly members: readonly string[];
      /** Whether the producer is connected directly to the leader. */
      readonly isThisNode: boolean;
    };

/** The bidirectional call between a producer and this node. */
export interface ProducerStream {
  /** Calls `onBatch` for one batch at a time, awaiting any promise it returns. Resolves after the last batch. */
  receive(onBatch: (batch: NumberedBatch) => Promise<void> | undefined): Promise<void>;
  /** Returns a promise if there is backpressure. It rejects with CANCELLED if the producer disconnects. */
  answer(answer: ProduceAnswer): Promise<void> | undefined;
}
