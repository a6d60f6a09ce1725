import type { LogIndex } from '../../base/index.ts';

/** A completed or interrupted erasure. */
export interface Erasure {
  /** The index of the erasure's first record. */
  readonly id: LogIndex;
  readonly lastIndex: LogIndex;
  /** UTC milliseconds. */
  readonly timeMs: number;
  readonly events: number;
  readonly copies: number;
  readonly account: string;
  readonly reason: string;
  readonly isComplete: boolean;
}
