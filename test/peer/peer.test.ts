import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PeerAddresses } from '../../src/peer/peer.ts';

test("orders a peer's addresses: its own, the membership's, then the latest reported by others", () => {
  const addresses = new PeerAddresses('known:1');
  assert.deepEqual(addresses.all, ['known:1']);
  assert.ok(addresses.addReported('hearsay:1'));
  assert.ok(addresses.addReported('hearsay:2'));
  assert.ok(addresses.setAdvertised('heard:1'));
  assert.deepEqual(addresses.all, ['heard:1', 'known:1', 'hearsay:2', 'hearsay:1']);
});

test('an address that is already known is not reported as new', () => {
  const addresses = new PeerAddresses('known:1');
  assert.equal(addresses.setAdvertised('known:1'), false);
  assert.equal(addresses.addReported('known:1'), false);
  assert.ok(addresses.setAdvertised('heard:1'));
  assert.equal(addresses.setAdvertised('heard:1'), false);
  assert.ok(addresses.setAdvertised('known:1'), 'it has returned to its old address');
  assert.deepEqual(addresses.all, ['known:1']);
});

test('a stale membership does not override the address that a peer advertises', () => {
  const addresses = new PeerAddresses('first:1');
  addresses.setAdvertised('third:1');
  addresses.setRecorded('second:1');
  assert.deepEqual(addresses.all, ['third:1', 'second:1']);
});

test('limits the number of addresses reported by other nodes', () => {
  const addresses = new PeerAddresses('known:1');
  for (let n = 0; n < 100; n++) addresses.addReported(`hearsay:${n}`);
  assert.equal(addresses.all.length, 5);
});

test('keeps only the latest addresses reported by other nodes', () => {
  const addresses = new PeerAddresses('known:1');
  for (let told = 1; told <= 10; told++) addresses.addReported(`hearsay:${told}`);
  assert.deepEqual(addresses.all, ['known:1', 'hearsay:10', 'hearsay:9', 'hearsay:8', 'hearsay:7']);
});
