/** An outsider can reach the port and knows all public ids, but has no member's key. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { FlotillaError, LIMITS, type Member } from '../../src/base/index.ts';
import { NodeKey, nodeHeartbeat, peerMessageToProto, proto, SUPPORTED_VERSIONS } from '../../src/codecs/index.ts';
import { RpcClient } from '../../src/grpc-transport/index.ts';
import { RpcServer } from '../../src/grpc-transport/server.ts';
import { CallerHandshake } from '../../src/peer/handshake.ts';
import type { Hello } from '../../src/peer/hello.ts';
import {
  CLUSTER,
  GROUP,
  heartbeat,
  keyOf,
  linked,
  makeAppend,
  makeMembers,
  newInstance,
  portOf,
  RememberedBoots,
  startNode,
  type TestNode,
  until,
} from './peer-fixture.ts';

type Peer = RpcClient<typeof proto.PeerServiceDefinition>;

/** Starts node 1 of a two-node cluster whose other node is down, and connects an outsider to it. */
async function attacked(context: TestContext, options: Partial<Parameters<typeof startNode>[1]> = {}) {
  const [one, two] = await makeMembers(2);
  assert.ok(one !== undefined && two !== undefined);
  const memory = new RememberedBoots();
  const node = await startNode(context, { members: [one, two], self: one, memory, ...options });
  const outsider: Peer = new RpcClient(proto.PeerServiceDefinition, one.address);
  context.after(() => outsider.close());
  return { node, outsider, one, two, memory };
}

const helloOf = (self: Member, wanted: Member, more: Partial<Hello> = {}): Hello => ({
  ...self,
  clusterId: CLUSTER,
  bootCounter: 1000,
  boots: ['f'.repeat(16)],
  versions: SUPPORTED_VERSIONS,
  link: 'control',
  wanted,
  ...more,
});

/** Opens a Deliver stream, sends the proof and messages immediately, and resolves with the error that ends it. */
async function intrude(
  outsider: Peer,
  handshake: CallerHandshake,
  proof: () => proto.Proof | undefined,
): Promise<FlotillaError | undefined> {
  const call = outsider.duplex('deliver', { metadata: handshake.metadata });
  call.onHeaders((header) => {
    handshake.verifyHeaders(header);
    const value = proof();
    if (value !== undefined)
      void call.send({ group: 0, message: { $case: 'proof', value }, more: [], replicas: undefined });
    void call.send(peerMessageToProto({ group: GROUP, message: heartbeat(1), records: [] }));
    void call.send(nodeHeartbeat());
  });
  call.receive(() => undefined).catch(() => undefined);
  return await call.ended;
}

const proofBy = (handshake: CallerHandshake, key: NodeKey): (() => proto.Proof) => {
  return () => ({ signature: handshake.signature(key), vouchers: [] });
};

test("a hello without the member's key is rejected and changes no state", async (context) => {
  const { node, outsider, one, two, memory } = await attacked(context);
  const own = NodeKey.generate();
  const claims: readonly [
    what: string,
    self: Member,
    key: NodeKey,
    proof: (handshake: CallerHandshake) => () => proto.Proof | undefined,
  ][] = [
    ["a member's instance and another key", two, own, (handshake) => proofBy(handshake, own)],
    [
      "a member's instance and key, but another node's signature",
      two,
      keyOf(two),
      (handshake) => proofBy(handshake, own),
    ],
    ['no proof', two, keyOf(two), () => () => undefined],
    ['a malformed signature', two, keyOf(two), () => () => ({ signature: new Uint8Array(64), vouchers: [] })],
    ['an empty signature', two, keyOf(two), () => () => ({ signature: new Uint8Array(0), vouchers: [] })],
    [
      "a member's actor id with another instance",
      { ...two, instance: own.instance },
      own,
      (handshake) => proofBy(handshake, own),
    ],
    ["the receiver's own actor id", { ...one, instance: own.instance }, own, (handshake) => proofBy(handshake, own)],
  ];
  for (const [what, self, key, proof] of claims) {
    const handshake = new CallerHandshake(helloOf(self, one), key, 'Deliver');
    const ended = await intrude(outsider, handshake, proof(handshake));
    assert.equal(ended?.code, 'FOREIGN_NODE', `${what}: ${ended?.message ?? 'accepted'}`);
  }
  assert.deepEqual(node.received, []);
  assert.equal(memory.lastBoot(two.instance), undefined, 'no boot was recorded');
  assert.equal(node.links.located(two).address, two.address, 'the address is unchanged');
});

test('only members can relay calls', async (context) => {
  let relayed = 0;
  const onRelay = async (): Promise<void> => void relayed++;
  const { outsider, one, two } = await attacked(context, { onRelay });
  const own = NodeKey.generate();
  const call = { name: 'groups.delete', principal: 'root', permissions: [], request: Buffer.alloc(0) };
  const claims = [
    { self: two, key: own },
    { self: { ...two, instance: own.instance }, key: own },
  ];
  for (const { self, key } of claims) {
    const handshake = new CallerHandshake(helloOf(self, one), key, 'Relay');
    const stream = outsider.duplex('relay', { metadata: handshake.metadata });
    stream.onHeaders((header) => {
      handshake.verifyHeaders(header);
      void stream.send({ proof: proofBy(handshake, key)(), call, said: Buffer.alloc(0) });
      void stream.send({ proof: undefined, call, said: Buffer.alloc(0) });
    });
    await assert.rejects(
      stream.receive(() => undefined),
      { code: 'FOREIGN_NODE' },
    );
  }
  assert.equal(relayed, 0);
});

test('a handshake proof cannot be replayed on another gRPC stream', async (context) => {
  const { node, outsider, one, two } = await attacked(context);
  const handshake = new CallerHandshake(helloOf(two, one, { bootCounter: 1 }), keyOf(two), 'Deliver');
  let signature = new Uint8Array(0);
  const seen = outsider.duplex('deliver', { metadata: handshake.metadata });
  await new Promise<void>((resolve) =>
    seen.onHeaders((header) => {
      handshake.verifyHeaders(header);
      signature = Uint8Array.from(handshake.signature());
      resolve();
    }),
  );
  seen.cancel();
  // Replay the hello and the signature. The receiver uses a new nonce this time.
  const again = await intrude(outsider, new ReplayedHandshake(handshake), () => ({ signature, vouchers: [] }));
  assert.equal(again?.code, 'FOREIGN_NODE');
  assert.deepEqual(node.received, []);
});

/** Replays the metadata of another handshake. */
class ReplayedHandshake extends CallerHandshake {
  override readonly metadata: CallerHandshake['metadata'];

  constructor(seen: CallerHandshake) {
    super(
      helloOf(
        { actor: 2, instance: '', address: '' } as unknown as Member,
        { actor: 1, instance: '' } as unknown as Member,
      ),
      NodeKey.generate(),
      'Deliver',
    );
    this.metadata = seen.metadata;
  }

  override verifyHeaders(): void {
    // Skip verifying the receiver.
  }
}

test("ignores rejections from an unauthenticated server at a member's address", async (context) => {
  const [one, two] = await makeMembers(2);
  assert.ok(one !== undefined && two !== undefined);
  const own = NodeKey.generate();
  let knocks = 0;
  const stranger = new RpcServer({ onInternalError: (error) => assert.fail(String(error)) });
  const rolledBack = async (): Promise<never> => {
    knocks++;
    throw new FlotillaError('ROLLED_BACK', 'your disk was rolled back');
  };
  stranger.add(proto.PeerServiceDefinition, {
    introduce: rolledBack,
    join: rolledBack,
    deliver: async (_stream, call) => {
      call.sendHeaders({
        'flotilla-key': Buffer.from(own.publicKey).toString('hex'),
        'flotilla-nonce': '0'.repeat(32),
        'flotilla-proof': Buffer.from(own.sign('anything')).toString('hex'),
      });
      await rolledBack();
    },
    forward: rolledBack,
    relay: rolledBack,
    fetchIndex: rolledBack,
    fetchRecords: rolledBack,
  });
  await stranger.listen('127.0.0.1', portOf(two));
  context.after(() => stranger.close(0));
  const node = await startNode(context, { members: [one, two], self: one });
  await until(() => knocks >= 6, 'the node has dialed the impostor several times');
  assert.deepEqual(node.fatal, [], 'it keeps its data');
  assert.ok(!node.linkStates.some(({ state }) => state === 'open'));
  await assert.rejects(
    node.links.fetchFrom(two.actor, GROUP, range(1, 1)),
    (error: FlotillaError) => error.code !== 'INTERNAL',
  );
});

const range = (from: number, to: number) => ({ from, to }) as Parameters<TestNode['links']['fetchFrom']>[2];

test("joining as a member's successor requires that member's key", async (context) => {
  const asked: (string | undefined)[] = [];
  const { outsider, one, two } = await attacked(context, {
    addMember: async (_joiner, predecessor) => {
      asked.push(predecessor);
      return { members: [], vouchers: [] };
    },
  });
  const joiner: Member = { ...two, instance: newInstance() };
  // Make the joiner reachable at its advertised address.
  await startNode(context, { members: [one, joiner], self: joiner });
  const join = async (predecessor: { instance: string; key: NodeKey } | undefined): Promise<unknown> => {
    const handshake = new CallerHandshake(helloOf(joiner, one), keyOf(joiner), 'Join');
    const call = outsider.duplex('join', { metadata: handshake.metadata, timeoutMs: 5000 });
    call.onHeaders((header) => {
      handshake.verifyHeaders(header);
      void call.send({
        proof: { signature: handshake.signature(), vouchers: [] },
        predecessorInstance: predecessor?.instance ?? '',
        predecessorKey: predecessor?.key.publicKey ?? new Uint8Array(0),
        predecessorSignature: predecessor === undefined ? new Uint8Array(0) : handshake.signature(predecessor.key),
      });
    });
    await call.receive(() => undefined);
    return undefined;
  };
  await assert.rejects(join({ instance: two.instance, key: keyOf(joiner) }), {
    code: 'FOREIGN_NODE',
    message: /failed to prove that it is the successor/,
  });
  assert.deepEqual(asked, []);
  await join({ instance: two.instance, key: keyOf(two) });
  await join(undefined);
  assert.deepEqual(asked, [two.instance, undefined]);
});

test('rejects a joining node that is unreachable at its advertised address', async (context) => {
  const { outsider, one, two } = await attacked(context);
  const joiner: Member = { ...two, instance: newInstance() };
  const handshake = new CallerHandshake(helloOf(joiner, one), keyOf(joiner), 'Join');
  const call = outsider.duplex('join', { metadata: handshake.metadata, timeoutMs: 5000 });
  call.onHeaders((header) => {
    handshake.verifyHeaders(header);
    const nothing = new Uint8Array(0);
    const proof = { signature: handshake.signature(), vouchers: [] };
    void call.send({ proof, predecessorInstance: '', predecessorKey: nothing, predecessorSignature: nothing });
  });
  await assert.rejects(
    call.receive(() => undefined),
    { code: 'NOT_READY', message: /can't be reached at .* --advertise/ },
  );
});

test('a caller that sends no proof is disconnected after a timeout', async (context) => {
  const { outsider, one, two } = await attacked(context);
  const handshake = new CallerHandshake(helloOf(two, one), keyOf(two), 'Deliver');
  const call = outsider.duplex('deliver', { metadata: handshake.metadata });
  call.receive(() => undefined).catch(() => undefined);
  const begunAtMs = performance.now();
  const ended = await call.ended;
  assert.equal(ended?.code, 'FOREIGN_NODE');
  assert.ok(performance.now() - begunAtMs >= LIMITS.peerDialTimeoutMs / 2, 'it was given time to respond');
});

test('members can still communicate after repeated failed handshakes', async (context) => {
  const { node, outsider, one, two } = await attacked(context);
  const other = await startNode(context, { members: [one, two], self: two });
  await linked(other, one);
  const own = NodeKey.generate();
  for (let n = 0; n < 50; n++) {
    const handshake = new CallerHandshake(helloOf(two, one), own, 'Deliver');
    await intrude(outsider, handshake, proofBy(handshake, own));
  }
  node.received.length = 0;
  assert.ok(other.links.send(one.actor, GROUP, makeAppend(3).message, makeAppend(3).records), 'the link is still open');
  await until(() => node.received.some(({ records }) => records.length === 3), 'the append arrives');
});
