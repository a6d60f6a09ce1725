import type { DeferredProgress } from '../../base/deferred-progress.ts';
import type { StreamOptions } from '../../context/stream-options.ts';
import type { EventIndex } from '../../event-index/index.ts';
import type { EventLookup } from '../../lookup/event-lookup.ts';
import type { TagSource } from '../../lookup/tag-gate.ts';
import type { CommitMatcher } from '../../matching/commit-matcher.ts';

/** What the consumer groups need of their stream. */
export interface ConsumersOptions extends Pick<StreamOptions, 'group' | 'clock' | 'random' | 'budget' | 'storeRun'> {
  readonly index: EventIndex;
  readonly events: EventLookup;
  readonly deferred: DeferredProgress;
  readonly matcher: CommitMatcher;
  readonly tags: TagSource;
  /** Runs while no event is erased or tagged. */
  readonly withoutRevisions: (run: () => Promise<void>) => Promise<void>;
  /** Runs while no scheduled event is released. */
  readonly withoutReleases: <Result>(run: () => Promise<Result>) => Promise<Result>;
}
