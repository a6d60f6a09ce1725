import { ByteSource, LIMITS } from '../../base/index.js';
import type { Event } from '../../event/index.js';
import { IndexFault } from './folder.js';
import type { IndexTree } from './index-tree.js';
import { counterIn, counterKey, KEY_KINDS } from './keys.js';
import { firstPosting, type Posting, WHOLE_LOG } from './posting.js';
import { LOCATOR_BYTES, MIXED_ACTORS } from './record-keys.js';

/** The posting of the record that holds an event, or undefined if the index does not cover it. */
export async function recordOf(tree: IndexTree, counter: number): Promise<Posting | undefined> {
  const cursor = tree.parts.find(({ tail }) => counter < tail.nextCounter)?.cursor();
  const key = await cursor?.seek(counterKey(KEY_KINDS.record, counter));
  if (cursor === undefined || key === undefined || counterIn(KEY_KINDS.record, key) === undefined) return undefined;
  const record = await firstPosting(cursor, key, WHOLE_LOG);
  return record !== undefined && record.first <= counter ? record : undefined;
}

/** Returns the actor of an event, if it can be derived from its record's posting. */
export function actorIn(record: Posting, counter: number): number | undefined {
  return counter === record.last || record.firstActor !== MIXED_ACTORS ? record.lastActor : undefined;
}

/** The copy of an event of a record, or undefined if the event is only in the log. */
export async function copyOf(tree: IndexTree, record: Posting, counter: number): Promise<Event | undefined> {
  if (record.length === 0) return undefined;
  const offset = LOCATOR_BYTES * (counter - record.first);
  const locator = new ByteSource(await tree.read(record.address + offset, LOCATOR_BYTES));
  const distance = locator.uint32();
  const length = locator.uint32();
  if (length === 0) return undefined;
  if (length > Math.min(distance, LIMITS.eventDataBytesMax))
    throw new IndexFault('corrupt', `the locator of event ${counter} is invalid`);
  const events = await tree.events({ address: record.address - distance, length, first: counter });
  return events.find(({ id }) => id.counter === counter);
}
