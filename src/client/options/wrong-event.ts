import { DEFAULT_STREAM } from '../../event/index.ts';

/** An id is unique only in its stream, so a command always names one. */
export function streamFlag(stream: string): string {
  return `--stream ${stream || DEFAULT_STREAM}`;
}

/** The remedy for an unreadable event that needs no new release. It is conditional, because an erasure is permanent. */
export function erasureAdvice(id: string, stream: string | undefined): string {
  const how = stream === undefined ? 'erase it by its id' : `run "flotilla erase ${streamFlag(stream)} --id ${id}"`;
  return `if the event is wrong, ${how} (see docs/guides/changing-events.md#correct-a-wrong-event)`;
}
