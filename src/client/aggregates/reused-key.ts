import { FlotillaError } from '../../base/index.js';
import type { NewEvent } from '../../event/index.js';
import type { ClientContext } from '../connection/client-context.js';
import { nameOf } from '../options/tag-terms.js';
import { warnOnce } from '../options/warnings.js';
import type { Receipt } from '../produce/receipt.js';
import { eventsOfReceipt } from '../produce/receipt-events.js';
import type { Event } from '../read/event.js';
import type { AggregateLoad } from './load.js';

const USED_ELSEWHERE = 'the idempotency key was already used for other aggregates';
const ADVICE = 'include the command and the entity in the key';

/**
 * Rejects if a key's receipt belongs to a command on other aggregates. `loads` gives them as of the receipt.
 * A command may append outside its aggregates, so if the receipt has changed none of them, `decide` shows whether this
 * command would have.
 */
export async function checkSameCommand(
  context: ClientContext,
  { receipt, loads }: { readonly receipt: Receipt; readonly loads: () => readonly AggregateLoad<unknown>[] },
  decide: (states: unknown[]) => Promise<readonly NewEvent[]>,
  signal: AbortSignal | undefined,
): Promise<void> {
  let unchanged: readonly AggregateLoad<unknown>[];
  let stored: readonly Event[];
  try {
    unchanged = loads().filter(({ history }) => history.lastCounter < receipt.eventId.counter);
    const events = unchanged.length === 0 ? undefined : await eventsOfReceipt(context, receipt, signal);
    if (events === undefined) return;
    stored = events;
  } catch {
    // The command may have succeeded, so a failed read must not fail it.
    return;
  }
  const isUntouched = unchanged.length === loads().length;
  const decided = await decide(loads().map((load) => load.takeState())).catch(() => []);
  const storedLike = ({ namespace }: NewEvent): Event[] => stored.filter((each) => each.namespace === namespace);
  const others = decided.filter((event) => storedLike(event).every((each) => hasOtherTagValue(event, each)));
  // The earlier release may have derived another value from the same data.
  const hasSameData = others.every((event) =>
    storedLike(event).some(({ data }) => Buffer.compare(data, event.data) === 0),
  );
  const wouldChange = unchanged.some((load) => load.selectsAny(others));
  // A command that creates an entity may generate another id for each retry, and must still get the first receipt.
  const createsEntity = unchanged.some((load) => load.history.count === 0 && load.selectsAny(others));
  if (!wouldChange || createsEntity) return;
  if (isUntouched && !hasSameData) {
    const message = `${USED_ELSEWHERE}, by event ${receipt.id}; nothing was appended; ${ADVICE}`;
    throw Object.assign(new FlotillaError('SEQUENCE_REUSED', message, { reason: 'IDEMPOTENCY_KEY_REUSED' }), {
      receipt,
    });
  }
  warnOnce(
    'FLOTILLA_REUSED_KEY',
    `a command got the receipt of event ${receipt.id}, which left one of its aggregates unchanged; unless it is ` +
      `a retry, ${USED_ELSEWHERE}: ${ADVICE}`,
    context.stream,
  );
}

/** A tag that only one of the events has does not count, because releases add and remove tags. */
function hasOtherTagValue({ tags = [] }: NewEvent, stored: Event): boolean {
  const replaced = new Set(stored.tags.filter((tag) => !tags.includes(tag)).map(nameOf));
  return tags.some((tag) => !stored.tags.includes(tag) && replaced.has(nameOf(tag)));
}
