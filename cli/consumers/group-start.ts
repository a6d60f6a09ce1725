import type { GroupStart } from '../../src/client/index.js';
import { parseEventId } from '../../src/event/index.js';
import { parsePointInTime } from '../../src/wire/index.js';

/** An id has a dot, or more digits than a time. */
const LIKE_AN_ID = /^(?=.*\.|\d{21})[\d.]+$/;

/** Where a group begins, as it is typed: `beginning`, `end`, an event's id, or a time as `--since` takes it. */
export function parseGroupStart(text: string, nowMs = Date.now()): GroupStart {
  if (text === 'beginning' || text === 'end') return text;
  if (LIKE_AN_ID.test(text)) {
    parseEventId(text, 'id');
    return { after: text };
  }
  if (/^\d/.test(text)) return { since: new Date(parsePointInTime(text, nowMs)) };
  throw new Error(`${JSON.stringify(text)} is not a valid position; use beginning, end, an event id or a time`);
}
