import { type JobState, VERSION_8, versionError } from '../base/index.ts';
import { FEATURES } from './features.ts';

/** A leader on the last release answers the cancellation of a scheduled job with its state, and runs it later. */
export function cancelledState(state: JobState): JobState {
  if (state === 'scheduled') throw versionError(FEATURES.cancelledScheduledJobs, VERSION_8);
  return state;
}
