import { type JobState, VERSION_8, versionError } from '../base/index.js';
import { FEATURES } from './features.js';

/** A leader on the last release answers the cancellation of a scheduled job with its state, and runs it later. */
export function cancelledState(state: JobState): JobState {
  if (state === 'scheduled') throw versionError(FEATURES.cancelledScheduledJobs, VERSION_8);
  return state;
}
