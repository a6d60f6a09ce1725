import { invalidArgument } from '../../base/index.ts';
import { excerpt, type ScheduleKey } from '../../event/index.ts';
import type { CursorCipher } from '../../security/index.ts';

export interface ScheduleCursor {
  readonly from?: ScheduleKey;
  /**
   * Set in a sealed cursor, whose page omits the events from this counter on. The caller could otherwise locate the
   * cursor by scheduling events around it.
   */
  readonly endCounter?: number;
}

/** Numbers are padded, because a sealed cursor reveals its length. */
const DIGITS = 16;

/** Encrypts a position that may be that of a hidden event. It is valid only for the same `listing`. */
export function sealCursor(
  cipher: CursorCipher,
  listing: string,
  { from, endCounter }: Required<ScheduleCursor>,
): string {
  return cipher.seal([...from, endCounter].map((each) => String(each).padStart(DIGITS, '0')).join('-'), listing);
}

export function parseCursor(cipher: CursorCipher, listing: string, text: string): ScheduleCursor {
  if (text === '') return {};
  const plain = /^\d{1,15}-\d{1,16}$/.test(text) ? text : cipher.open(text, listing);
  if (plain === undefined) throw invalidArgument(`after: ${excerpt(text)} is not a cursor from a previous page`);
  const [timeMs = 0, counter = 0, endCounter] = plain.split('-').map(Number);
  return { from: [timeMs, counter], ...(endCounter !== undefined && { endCounter }) };
}
