import assert from 'node:assert/strict';
import { test } from 'node:test';
import { importFrom } from '../../../scripts/compat/checkout-modules.ts';
import { actorId, term } from '../../../src/base/index.ts';
import { EMPTY_LOG_TAIL, sealRecord, sha256Hex, tailAfter } from '../../../src/codecs/index.ts';
import type { RecordKind } from '../../../src/state-machines/index.ts';
import {
  appendCommand,
  type KnownBatch,
  LEGACY_RULES_END,
  openCommand,
  type ProducerState,
  STREAM_KIND,
  StreamMachine,
} from '../../../src/state-machines/stream/index.ts';
import { releaseBuild } from '../compat/release-build.ts';

interface OldMachine extends Pick<StreamMachine, 'apply' | 'encode'> {
  producer(id: number): (ProducerState & { readonly batches: readonly KnownBatch[] }) | undefined;
}

const ACTOR = actorId(1);
const DAY_MS = 24 * 60 * 60 * 1000;
const OPENED = 1500;

test('records of a8c31cb produce the same checkpoints and producers as in that release', async () => {
  const release = await releaseBuild('a8c31cb');
  const built = await importFrom<{ StreamMachine: { initial(): OldMachine } }>(release, 'src/machine/index.ts');
  const old = built.StreamMachine.initial();
  let machine = StreamMachine.initial();
  let tail = EMPTY_LOG_TAIL;
  const apply = (kind: RecordKind, payload: Uint8Array, afterMs = 1): void => {
    const sizes = { eventCount: kind === 'events' ? 1 : 0, payloadBytes: payload.byteLength };
    const unsealed = { kind, term: term(1), appendedMs: tail.timeMs + afterMs, ...sizes };
    const record = sealRecord(tail, unsealed, (target) => target.set(payload));
    old.apply(record, sha256Hex);
    machine.apply(record, sha256Hex);
    tail = tailAfter(record);
  };
  const append = (producer: number): void => {
    const { epoch = 1, sequence = 0 } = old.producer(producer) ?? {};
    const body = { body: new Uint8Array(3), count: 1, checksum: tail.checksum };
    const command = appendCommand(ACTOR, { body, stamp: { producer, epoch, sequence: sequence + 1 } });
    const payload = new Uint8Array(command.payloadBytes);
    STREAM_KIND.write(payload, [command], { firstCounter: tail.nextCounter, timestampMs: tail.timeMs });
    apply('events', payload);
  };

  apply('configuration', Buffer.from('{"members":[],"activeVersion":3}'));
  apply('settings', Buffer.from('{"format":1,"maxEvents":0,"maxBytes":7}'));
  // The table overflows, names are reopened, evicted producers append, and two clock jumps expire producers.
  for (let id = 1; id <= OPENED; id++) {
    const name = id % 3 === 0 ? '' : `producer-${id % 701}`;
    apply('producer', openCommand(ACTOR, { id, name }).payload, id === 1200 || id === 1400 ? 4 * DAY_MS : 1);
    for (const producer of [1, Math.ceil(id / 2), ...(id % 5 === 0 ? [] : [id])]) append(producer);
    if (id % 100 !== 0) continue;
    assert.deepEqual(machine.encode(), old.encode());
    machine = StreamMachine.decode(old.encode());
  }

  apply('no-op', LEGACY_RULES_END);
  const { producers, isLegacy } = StreamMachine.decode(machine.encode());
  assert.equal(isLegacy, false);
  assert.equal(producers.get(1)?.sequence, OPENED + 3);
  for (let id = 1; id <= OPENED; id++) {
    const known = old.producer(id);
    if (known === undefined || (known.name === '' && known.sequence === 0)) {
      assert.equal(producers.get(id), undefined);
      continue;
    }
    const { batches, ...state } = known;
    assert.deepEqual(producers.get(id), { ...state, openedAs: state.name === '' ? 0 : state.openedAs });
    assert.deepEqual(
      batches.map((_, at) => producers.batch(id, state.sequence - batches.length + 1 + at)),
      batches,
    );
  }
});
