import type { proto } from '../../codecs/index.ts';
import { warnOnce } from '../options/warnings.ts';

/** Emits the process warnings that the leader has attached to a message for a consumer. */
export function emitGroupWarnings(
  { full, skipped, blockedReason, response }: proto.ConsumeResponse,
  stream: string,
  group: string,
): void {
  if (full)
    warnOnce(
      'FLOTILLA_GROUP_FULL',
      `consumer group "${group}" has reached its memory limit, so new events wait behind its failed or postponed ` +
        'jobs; nothing is lost: retry or park those jobs',
    );
  const blocked = response?.$case === 'joined' ? response.value.blockedReason : blockedReason;
  if (blocked)
    warnOnce(
      'FLOTILLA_GROUP_BLOCKED',
      `${describe(stream, group)} has paused, because ${blocked}; it resumes when you free disk space`,
    );
  if (skipped > 0)
    warnOnce(
      'FLOTILLA_SKIPPED_EVENTS',
      `retention has deleted events that ${describe(stream, group)} had not handled, ${skipped} in total; ` +
        "set the stream's keepUnfinished, raise its limits, or handle events sooner",
    );
}

function describe(stream: string, group: string): string {
  return `consumer group "${group}" of stream "${stream}"`;
}
