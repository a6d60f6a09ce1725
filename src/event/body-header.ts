/**
 * The first byte of a batch body is a MessagePack array header. Tags add two columns to the usual ten, occurrence times
 * add those and two more, and delivery times add one, so this byte shows which of them a body has.
 */
export const BODY_HEADERS = {
  plain: 0x9a,
  scheduled: 0x9b,
  tagged: 0x9c,
  taggedAndScheduled: 0x9d,
  dated: 0x9e,
  datedAndScheduled: 0x9f,
} as const;

export function bodyHeaderOf(isTagged: boolean, isScheduled: boolean, isDated = false): number {
  if (isDated) return isScheduled ? BODY_HEADERS.datedAndScheduled : BODY_HEADERS.dated;
  if (isTagged) return isScheduled ? BODY_HEADERS.taggedAndScheduled : BODY_HEADERS.tagged;
  return isScheduled ? BODY_HEADERS.scheduled : BODY_HEADERS.plain;
}
