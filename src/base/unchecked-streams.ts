import { FlotillaError } from './errors.ts';

/** Throws if a revocation that pauses webhooks has not reached every stream. The account is removed either way. */
export function requireCheckedStreams(account: string, uncheckedStreams: readonly string[]): void {
  if (uncheckedStreams.length === 0) return;
  throw new FlotillaError(
    'OUTCOME_UNKNOWN',
    `"${account}" has lost its access, but its webhooks may still be running in these streams, which did not answer: ` +
      `${uncheckedStreams.join(', ')}. When they are available, run "flotilla webhook list --stream STREAM", and ` +
      'stop each with "flotilla webhook pause NAME --stream STREAM"',
  );
}
