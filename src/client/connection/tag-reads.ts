import type { proto } from '../../codecs/index.js';

/** The progress of a finite read by tag. */
export interface TagRead {
  readonly initialRequest: proto.ReadRequest;
  readonly complete: boolean;
  readonly endId: string;
  readonly count: number;
  erasureGeneration: number | undefined;
}

/** Relates a client's conditions to its earlier reads by the same tags. */
export interface TagReads {
  remember(terms: unknown, read: TagRead): void;
  /** Takes note of the reads that a condition with plain terms relies on, and checks them shortly. */
  addCondition(expectNone: unknown): void;
  /** Checks the noted reads now. Returns undefined if there are none, and never rejects. */
  check(): Promise<void> | undefined;
}
