import { ByteSink } from '../../../base/index.ts';
import { batchesOf, type LogRecord, transcodeRow, writeRowNamespace } from '../../../codecs/index.ts';
import { NO_TAGS } from '../../../event/index.ts';
import { componentKeysOf } from './component-keys.ts';
import { writePage } from './id-pages.ts';
import { counterKey, KEY_KINDS, keyOf, TAG_END, TAG_PREFIX, typeHashOf, typeKey } from './keys.ts';
import { type EventSink, FORMS, writePosting, writeRowsPosting } from './posting.ts';
import { COPIED_TAGS, LOG_BYTES } from './record-keys.ts';

const row = new ByteSink();
const name = new ByteSink();

/**
 * Writes the same postings as `RecordKeys` for a record with one small event, which most commands produce and which
 * needs no grouping. Returns false, and writes nothing, for any other record.
 */
export function addSingleEvent(record: LogRecord, sink: EventSink): boolean {
  const batch = record.eventCount === 1 && record.bytes.length < LOG_BYTES ? batchesOf(record)[0] : undefined;
  row.clear();
  const event = batch && transcodeRow(row, batch);
  if (batch === undefined || event === undefined) return false;
  const { namespace, type, tags = NO_TAGS, parentId } = event;
  if (tags.length > COPIED_TAGS) return false;
  const { baseCounter: counter, actor } = batch.header;
  const bounds = { index: record.index, count: 1, first: counter, last: counter, firstActor: actor, lastActor: actor };
  const key = keyOf(namespace);
  const typeHash = typeHashOf(type ?? '');
  writeRowsPosting(sink.open(key), bounds, row);
  writePage(sink.open(counterKey(KEY_KINDS.record, counter)), bounds, [key]);
  if (tags.length > 0) {
    sink.noteTagged(typeHash, namespace);
    name.clear();
    writeRowNamespace(name, namespace);
    const keyEnd = TAG_END + typeHash;
    for (const tag of tags)
      if (tag === tags[0]) writeRowsPosting(sink.open(TAG_PREFIX, keyOf(tag), keyEnd), bounds, row, name);
      else sink.repeat(TAG_PREFIX, keyOf(tag), keyEnd);
  }
  const suffix = sink.tagNames.suffixOf(event.tags);
  const listing = componentKeysOf(namespace, suffix);
  if (parentId) listing.push(counterKey(KEY_KINDS.parent, parentId.counter));
  if (type !== undefined) listing.push(typeKey(typeHash) + suffix);
  const last = listing.pop();
  if (last !== undefined) writePosting(sink.open(last), bounds, FORMS.ids);
  for (const each of listing) sink.repeat(each);
  return true;
}
