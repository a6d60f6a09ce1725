import { type CallOptions, signalOf } from '../connection/signals.ts';
import { optionsCheck } from '../options/option-check.ts';

/** The options of a change that can end the hold of a consumer group or webhook on its jobs. */
export interface ReleaseOptions extends CallOptions {
  /**
   * Confirms that retention may delete the unfinished jobs that are past the stream's limits. Without it, such a change
   * rejects with CONDITION_FAILED.
   */
  readonly dropUnfinished?: boolean | undefined;
}

const checkReleaseOptions = optionsCheck<ReleaseOptions>({ dropUnfinished: 'boolean', signal: 'signal' });

/** @internal */
export function releaseTermsOf(options: ReleaseOptions): CallOptions & { readonly dropUnfinished: boolean } {
  return { signal: signalOf(options, checkReleaseOptions), dropUnfinished: options.dropUnfinished === true };
}
