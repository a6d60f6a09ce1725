/** Several Raft groups open at once, and each read needs a descriptor. */
const READS_AT_ONCE = 4;

/** Reads a small file for each item, a few at a time. Rejects with the failure of the earliest item. */
export async function readAhead<Item, Content>(
  items: readonly Item[],
  read: (item: Item) => Promise<Content>,
): Promise<Content[]> {
  const contents: Content[] = [];
  for (let at = 0; at < items.length; at += READS_AT_ONCE)
    for (const outcome of await Promise.allSettled(items.slice(at, at + READS_AT_ONCE).map(read))) {
      if (outcome.status === 'rejected') throw outcome.reason;
      contents.push(outcome.value);
    }
  return contents;
}
