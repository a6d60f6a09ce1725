import { ignoreFailure, LIMITS } from '../../base/index.ts';
import { checkNewEvent, type NewEvent, shorten, withOccurrence } from '../../event/index.ts';

const REASON_LENGTH = 512;

/** Truncates the reason that is stored in a copy's metadata. */
export function shortReason(reason: string): string {
  return shorten(reason, REASON_LENGTH);
}

/** Returns the namespace for an event's copy: the original one under `root`, or just `root` if that is too long. */
export function namespaceBelow(root: string, namespace: string): string {
  const below = `${root}${namespace.startsWith('/') ? '' : '/'}${namespace}`;
  return Buffer.byteLength(below) <= LIMITS.namespaceBytes ? below : root;
}

/**
 * Copies an event into a system namespace and adds `about` to its metadata. If the combined attributes exceed the
 * limits, the original type, content type and metadata are dropped.
 */
export function systemCopy(
  root: string,
  { namespace, data, parentId, type, contentType, metadata = new Map(), tags, occurredAt }: NewEvent,
  about: Readonly<Record<string, string>>,
): NewEvent {
  const added = Object.entries(about);
  const copy: NewEvent = { namespace: namespaceBelow(root, namespace), parentId, data, tags, metadata: new Map(added) };
  withOccurrence(copy, occurredAt);
  const whole: NewEvent = { ...copy, type, contentType, metadata: new Map([...metadata, ...added]) };
  return attributesFit(whole) ? whole : copy;
}

function attributesFit(event: NewEvent): boolean {
  try {
    checkNewEvent({ ...event, namespace: '/copy' }, { eventDataBytes: Number.POSITIVE_INFINITY }, 'copy');
    return true;
  } catch (error) {
    ignoreFailure(error);
    return false;
  }
}
