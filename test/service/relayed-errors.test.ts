/** Tests errors that a leader returns to a producer or consumer through another node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';
import { decodePlainData, encodePlainData } from '../../src/codecs/index.ts';
import type { InboundRelay } from '../../src/peer/index.ts';
import { relayedMember } from '../../src/service/consumers/group-member.ts';
import { withLeader } from '../../src/service/context/streams.ts';
import type { ProduceAnswer } from '../../src/service/produce/produce-messages.ts';
import { RelayedProducer, relayedProducer } from '../../src/service/produce/relayed-sessions.ts';

const FIELDS = { reason: 'APPEND_OVERLOAD' as const, leader: 'b:1', retryAfterMs: 700, hadNoEffect: true };
const FAILURE = new FlotillaError('DATA_LOSS', 'quarantined', FIELDS);
/** Earlier releases read `code`, `message` and `leader` from this, and ignore the rest. */
const RECORD = { code: 'DATA_LOSS', message: 'quarantined', ...FIELDS };

const fieldsOf = ({ code, message, reason, leader, retryAfterMs, hadNoEffect }: FlotillaError) => ({
  code,
  message,
  reason,
  leader,
  retryAfterMs,
  hadNoEffect,
});

function sentBy(answer: (relay: InboundRelay) => unknown): unknown {
  let sent: unknown;
  const send = (said: unknown): void => {
    sent = decodePlainData(encodePlainData(said));
  };
  answer({ send, call: { request: {} } } as unknown as InboundRelay);
  return sent;
}

async function received(said: unknown): Promise<FlotillaError> {
  const answers: ProduceAnswer[] = [];
  await new RelayedProducer({
    admission: undefined as never,
    relay: {
      receive: async (onAnswer) => onAnswer(said),
      send: () => undefined,
      cancel: () => undefined,
      hasGoneOut: () => true,
    },
    onAnswer: async (answer) => void answers.push(answer),
  }).ended();
  const [answer] = answers;
  assert.ok(answer?.kind === 'failure');
  return answer.failure;
}

test('a relayed producer gets every field of an error', async () => {
  const sent = sentBy((relay) => relayedProducer(relay).answer({ kind: 'failure', requestId: '1', failure: FAILURE }));
  assert.deepEqual(sent, { kind: 'failure', requestId: '1', failure: RECORD });
  const error = await received(sent);
  assert.deepEqual(fieldsOf(error), RECORD);
  assert.equal(error.uncertain, false);
});

test('a relayed consumer is sent every field of an error', () => {
  const sent = sentBy((relay) => relayedMember(relay).answer({ kind: 'settled', requestId: '1', outcome: FAILURE }));
  assert.deepEqual(sent, { kind: 'settled', requestId: '1', outcome: RECORD });
});

test('an error from an earlier release, or with an unknown code, is marked as an unknown outcome', async () => {
  for (const [code, expected] of [
    ['DATA_LOSS', 'DATA_LOSS'],
    ['FUTURE', 'OUTCOME_UNKNOWN'],
  ]) {
    const failure = { code, message: 'lost', leader: undefined };
    const error = await received({ kind: 'failure', requestId: '1', failure });
    assert.deepEqual([error.code, error.uncertain, error.retryAfterMs], [expected, true, undefined]);
  }
});

test('adding a leader hint keeps the other fields', () => {
  const error = new FlotillaError('NO_LEADER', 'electing', { ...FIELDS, leader: undefined });
  const hinted = withLeader(error, { leaderAddress: () => 'b:1' } as never, { group: { leader: undefined } });
  assert.deepEqual(fieldsOf(hinted as FlotillaError), { code: 'NO_LEADER', message: 'electing', ...FIELDS });
});
