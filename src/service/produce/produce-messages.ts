import type { ActorId, FlotillaError } from '../../base/index.js';
import type { NewBatch, Receipt } from './append-admission.js';

/** A batch, and the number by which its producer knows the answer. */
export interface NumberedBatch {
  /** A number from 1 on, as text, because it may have all 64 bits. */
  readonly requestId: string;
  /** Or why it is none. */
  readonly batch: NewBatch | FlotillaError;
}

export type ProduceAnswer =
  | { readonly kind: 'receipt'; readonly requestId: string; readonly receipt: Receipt }
  | { readonly kind: 'failure'; readonly requestId: string; readonly failure: FlotillaError }
  /** Where the stream's leader is, and which other nodes could take batches: HOST:PORT. */
  | {
      readonly kind: 'leader';
      readonly actor: ActorId;
      readonly address: string;
      readonly members: readonly string[];
      /** The producer is connected to the leader itself. */
      readonly isThisNode: boolean;
    };

/** A producer, as it sends and hears. */
export interface ProducerStream {
  /** Calls `onBatch` for each batch in turn, waiting for the promise that it may return. Resolves behind the last. */
  receive(onBatch: (batch: NumberedBatch) => Promise<void> | undefined): Promise<void>;
  /** A promise where the producer's pace has to be waited for; rejects with CANCELLED when it is gone. */
  answer(answer: ProduceAnswer): Promise<void> | undefined;
}
