import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter, FlotillaError, LIMITS } from '../../src/base/index.ts';
import { ProducerHistory } from '../../src/sim/checks/producer-history.ts';
import { Violation } from '../../src/sim/checks/violation.ts';
import { UNNAMED_EPOCH } from '../../src/state-machines/stream/index.ts';

test('the checker allows PRODUCER_EXPIRED only for batches older than the deduplication window', () => {
  const history = new ProducerHistory();
  const stamp = { producer: 7, epoch: UNNAMED_EPOCH };
  const header = { flags: 0, actor: actorId(1), count: 1, timestampMs: 0, bodyLength: 0, bodyChecksum: 0 };
  const committed = LIMITS.producerBatches + 1;
  for (let sequence = 1; sequence <= committed; sequence++)
    history.appended({ ...header, ...stamp, sequence, baseCounter: counter(sequence) });
  const body = { body: new Uint8Array(0), count: 1, checksum: 0 };
  const forget = (sequence: number): void =>
    history.refused({ ...stamp, sequence }, body, new FlotillaError('PRODUCER_EXPIRED', ''), committed);
  forget(1);
  assert.throws(() => forget(2), Violation);
  assert.throws(() => forget(committed + 1), Violation);
});
