import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Caller, LIMITS, UNAUTHENTICATED_CALLER, unrestricted } from '../../src/base/index.ts';
import { CallerBudgets, type ConnectionBudgets } from '../../src/grpc-transport/caller-budgets.ts';

const MiB = 1024 * 1024;

const principal = (name: string): Caller => ({
  ...unrestricted(name),
  account: { kind: 'key', name, fingerprint: '' },
});

/** Holds `bytes` of the inbound budget until evicted. Returns a function that reports whether it was evicted. */
function hold(connection: ConnectionBudgets, caller: Caller, bytes: number): () => boolean {
  const inbound = connection.begin(caller)?.inbound;
  assert.ok(inbound !== undefined);
  let evicted = false;
  const holder = {
    evict: () => {
      evicted = true;
      inbound.unmarkEvictable(holder);
      inbound.release(bytes);
    },
  };
  inbound.list(holder);
  inbound.take(bytes);
  return () => evicted;
}

test('a flooding principal evicts only its own requests, even behind a shared proxy', () => {
  const all = new CallerBudgets();
  const [one, other] = [all.connected('10.0.0.1'), all.connected('10.0.0.1')];
  const hasLetGo = hold(one, principal('shop'), MiB);
  const floods = Array.from({ length: 200 }, (_, at) => hold(at % 2 === 0 ? one : other, principal('flood'), MiB));
  assert.equal(hasLetGo(), false);
  assert.equal(floods[0]?.(), true);
  assert.equal(floods.at(-1)?.(), false);
  assert.equal(all.node.inbound.heldBytes, LIMITS.inboundBytesPerCaller + MiB);
});

test('anonymous callers from one address share a budget', () => {
  const all = new CallerBudgets();
  const anybody = unrestricted('anybody');
  const first = hold(all.connected('10.0.0.1'), anybody, MiB);
  const elsewhere = hold(all.connected('10.0.0.2'), anybody, MiB);
  const [one, other] = [all.connected('10.0.0.1'), all.connected('10.0.0.1')];
  for (let at = 0; at < 60; at++) hold(at % 2 === 0 ? one : other, anybody, MiB);
  assert.deepEqual([first(), elsewhere()], [true, false]);
});

test("limits a principal's concurrent calls across all its connections", () => {
  const all = new CallerBudgets();
  const connections = [all.connected('10.0.0.1'), all.connected('10.0.0.2')];
  const begin = (at: number, name: string) => connections[at % 2]?.begin(principal(name));
  const calls = Array.from({ length: LIMITS.callsPerPrincipal }, (_, at) => begin(at, 'flood'));
  assert.equal(begin(0, 'flood'), undefined);
  assert.notEqual(begin(0, 'shop'), undefined);
  calls[0]?.ended();
  assert.notEqual(begin(1, 'flood'), undefined);
});

test('stalled logins from many addresses do not block authenticated calls', () => {
  const all = new CallerBudgets();
  const begin = (at: number, caller: Caller) => all.connected(`10.0.0.${at}`).begin(caller);
  for (let at = 0; at < LIMITS.unauthenticatedCalls; at++)
    assert.notEqual(begin(at, UNAUTHENTICATED_CALLER), undefined);
  assert.equal(begin(99, UNAUTHENTICATED_CALLER), undefined);
  assert.notEqual(begin(99, principal('shop')), undefined);
});
