import { CORRECTION_GUIDE, DEFAULT_STREAM } from '../event/index.js';

/** An id is unique only in its stream, so a command always names one. The placeholder is for an unknown stream. */
export function streamFlag(stream = 'STREAM'): string {
  return `--stream ${stream || DEFAULT_STREAM}`;
}

/** The remedy for an unreadable event that needs no new release. It is conditional, because an erasure is permanent. */
export function erasureAdvice(id: string, stream?: string): string {
  return `if the event is wrong, run "flotilla erase ${streamFlag(stream)} --id ${id}" (see ${CORRECTION_GUIDE})`;
}
