import { LIMITS } from '../../base/index.ts';
import type { EventId, NamespaceFilter } from '../../event/index.ts';
import type { NamespaceCount, Stream } from '../../stream/index.ts';
import type { Sink } from '../context/sink.ts';
import { ReaderStalled, whileNotStalled } from '../read/read-chunks.ts';
import type { Reader } from '../read/read-resources.ts';

/** A non-empty namespace, with its event count and its first and last ids. */
export interface NamespaceSummary {
  readonly namespace: string;
  readonly count: number;
  readonly firstId: EventId;
  readonly lastId: EventId;
}

interface Selection {
  readonly namespaces: NamespaceFilter;
  readonly after: string;
  /** Applies to all pages together. 0 means no limit. */
  readonly limit: number;
}

/** Sends a listing. Its cursors can take megabytes, so they are dropped while the client stalls, and reopened later. */
export async function sendNamespaces(
  stream: Stream,
  { namespaces, after, limit }: Selection,
  sink: Sink<readonly NamespaceSummary[]>,
  reader: Reader,
): Promise<void> {
  const began = { commitIndex: stream.group.commitIndex, firstCounter: stream.first.firstCounter };
  let last = after;
  let sent = 0;
  const sendRest = async (): Promise<void> => {
    const expected = limit && limit - sent;
    const rows = stream.namespaces({ namespaces, after: last, expected, began }, reader);
    for await (const page of reader.pageByPage(pagesOf(rows, expected))) {
      last = page.at(-1)?.namespace ?? last;
      sent += page.length;
      const taken = sink.send(page);
      if (taken !== undefined) await whileNotStalled(taken);
    }
  };
  while (limit === 0 || sent < limit) {
    try {
      return await sendRest();
    } catch (error) {
      if (!(error instanceof ReaderStalled)) throw error;
      await error.taken;
    }
  }
}

async function* pagesOf(
  rows: AsyncIterable<NamespaceCount>,
  limit: number,
): AsyncGenerator<NamespaceSummary[], void, undefined> {
  let remaining = limit;
  let bytes = 0;
  let page: NamespaceSummary[] = [];
  for await (const { name, count, first, last } of rows) {
    page.push({ namespace: Buffer.from(name).toString(), count, firstId: first, lastId: last });
    bytes += name.byteLength;
    if (--remaining === 0) break;
    if (page.length < LIMITS.listedNamespaces && bytes < LIMITS.readResponseBytes) continue;
    yield page;
    [page, bytes] = [[], 0];
  }
  if (page.length > 0) yield page;
}
