import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, finish, seededRandom } from '../../../src/base/index.ts';
import { EMPTY_LOG_TAIL, type LogRecord, packBody } from '../../../src/codecs/index.ts';
import type { NewEvent } from '../../../src/event/index.ts';
import { appendCommand } from '../../../src/state-machines/stream/index.ts';
import { UNLISTED_COMPONENTS } from '../../../src/stream/event-index/keys/component-keys.ts';
import { KEY_KINDS } from '../../../src/stream/event-index/keys/keys.ts';
import { postingExtent } from '../../../src/stream/event-index/keys/posting.ts';
import { RecordKeys } from '../../../src/stream/event-index/keys/record-keys.ts';
import { addSingleEvent } from '../../../src/stream/event-index/keys/single-event-keys.ts';
import { MemoryTable } from '../../../src/stream/event-index/tree/memory-table.ts';
import { RandomInputs } from '../../support/selection/random-inputs.ts';
import { sealedCommand } from '../sealed-command.ts';

const data = Buffer.alloc(1);

function recordOf(events: readonly NewEvent[]): LogRecord {
  return sealedCommand(appendCommand(actorId(300), { body: packBody(events) }));
}

function postingsOf(add: (table: MemoryTable) => unknown): Map<string, string> {
  const table = new MemoryTable(EMPTY_LOG_TAIL, 0);
  const postings = new Map<string, string>();
  add(table);
  table.visitAdded(0, (key, bytes, start) =>
    postings.set(key, bytes.toString('hex', start, postingExtent(bytes, start).end)),
  );
  return postings;
}

const grouped = (record: LogRecord) => postingsOf((table) => finish(new RecordKeys(record, table).adding()));
const componentKeysIn = (record: LogRecord) =>
  [...grouped(record).keys()].filter((key) => [KEY_KINDS.component, KEY_KINDS.template].includes(key.charCodeAt(0)));

test('a single event has the same postings with and without grouping', () => {
  const draws = new RandomInputs(seededRandom(1));
  let compared = 0;
  for (const event of Array.from({ length: 30 }, () => draws.batch(2 ** 40)).flat()) {
    const record = recordOf([{ ...event, occurredAt: draws.maybe(1000, 0.05) }]);
    const single = postingsOf((table) => addSingleEvent(record, table));
    if (single.size === 0) continue;
    assert.deepEqual(single, grouped(record));
    compared++;
  }
  assert.ok(compared > 300, `${compared} events were compared`);
});

test('component keys add few postings to a batch with an aggregate per event', () => {
  const record = recordOf(Array.from({ length: 1000 }, (_, at) => ({ namespace: `/orders/${at}/placed`, data })));
  assert.equal(componentKeysIn(record).length, 11);
});

test('a record with too many components is listed under one key instead', () => {
  const record = recordOf(Array.from({ length: 2300 }, (_, at) => ({ namespace: `/${at}`.repeat(60), data })));
  assert.deepEqual(componentKeysIn(record), [UNLISTED_COMPONENTS]);
});
