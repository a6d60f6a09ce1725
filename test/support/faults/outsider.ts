/**
 * Simulates a non-member that knows only what nodes tell any caller: the cluster id and each member's actor id,
 * instance and address. It sends every kind of peer message with forged fields.
 */
import assert from 'node:assert/strict';
import {
  ACTIONS,
  actorId,
  type ErrorCode,
  FlotillaError,
  type Member,
  present,
  type Random,
} from '../../../src/base/index.ts';
import { encodePlainData, NodeKey, proto, SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import { type ChannelSecurity, RpcClient } from '../../../src/grpc-transport/index.ts';
import { CallerHandshake } from '../../../src/peer/handshake.ts';

const CALL_MS = 2000;
const MEET_MS = 10_000;

type Peer = RpcClient<typeof proto.PeerServiceDefinition>;
type Pick = <Choice>(choices: readonly Choice[]) => Choice;

/** Typical values and boundary values that have caused bugs. */
const NUMBERS = [0, 1, 2, 3, 7, 50, 1000, 65_536, 2 ** 31, 2 ** 32, 2 ** 40, Number.MAX_SAFE_INTEGER];

function anyMessage(pick: Pick): NonNullable<proto.DeliverRequest['message']> {
  const number = (): number => pick(NUMBERS);
  const flag = (): boolean => pick([true, false]);
  const bytes = (): Uint8Array => Buffer.alloc(pick([0, 1, 52, 60, 1000]), pick([0, 1, 255]));
  const messages: readonly (() => NonNullable<proto.DeliverRequest['message']>)[] = [
    () => ({
      $case: 'voteRequest',
      value: { term: number(), lastIndex: number(), lastTerm: number(), preVote: flag(), leadershipTransfer: flag() },
    }),
    () => ({ $case: 'voteResponse', value: { term: number(), granted: flag(), preVote: flag() } }),
    () => ({
      $case: 'append',
      value: {
        term: number(),
        previousIndex: number(),
        previousTerm: number(),
        commitIndex: number(),
        records: pick([[], [bytes()]]),
      },
    }),
    () => ({
      $case: 'appendResult',
      value: { term: number(), accepted: flag(), index: number(), hintIndex: number(), hintTerm: number() },
    }),
    () => ({
      $case: 'heartbeat',
      value: { term: number(), commitIndex: number(), round: number(), quiesce: flag(), sparse: flag() },
    }),
    () => ({
      $case: 'heartbeatResult',
      value: { term: number(), round: number(), quiesced: flag(), diskPressure: pick([0, 1, 2]) },
    }),
    () => ({ $case: 'timeoutNow', value: { term: number() } }),
    () => ({ $case: 'readIndexRequest', value: { term: number(), requestId: number() } }),
    () => ({ $case: 'readIndexResponse', value: { term: number(), requestId: number(), index: number() } }),
    () => ({
      $case: 'snapshot',
      value: {
        term: number(),
        index: number(),
        indexTerm: number(),
        offset: number(),
        totalBytes: number(),
        digest: pick(['', 'a'.repeat(64)]),
        data: bytes(),
      },
    }),
    () => ({ $case: 'snapshotResult', value: { term: number(), index: number(), receivedBytes: number() } }),
    () => ({ $case: 'nodeHeartbeat', value: {} }),
  ];
  return pick(messages)();
}

/** The information that an outsider can discover or generate. */
interface OutsiderKnowledge {
  readonly pick: Pick;
  readonly clusterId: string;
  readonly members: readonly Member[];
  readonly key: NodeKey;
}

function forgedHandshake(
  { pick, clusterId, members, key }: OutsiderKnowledge,
  wanted: Member,
  method: string,
): CallerHandshake {
  const victim = pick(members);
  const self = {
    actor: pick([victim.actor, actorId(4), actorId(65_535)]),
    instance: pick([victim.instance, key.instance, '0'.repeat(32)]),
    address: pick([victim.address, '127.0.0.1:9']),
  };
  const hello = {
    ...self,
    clusterId: pick([clusterId, clusterId, 'f'.repeat(32)]),
    bootCounter: pick([1, 1000, Number.MAX_SAFE_INTEGER]),
    boots: [pick(['0'.repeat(16), 'f'.repeat(16)])],
    versions: SUPPORTED_VERSIONS,
    link: pick(['control', 'bulk'] as const),
    wanted: pick([wanted, wanted, wanted, victim]),
  };
  return new CallerHandshake(hello, key, method);
}

function forgedProof({ pick, key }: OutsiderKnowledge, handshake: CallerHandshake): proto.Proof | undefined {
  const voucher = {
    actorId: pick([1, 2, 3, 4]),
    instanceId: key.instance,
    index: pick(NUMBERS),
    by: key.publicKey,
    signature: key.sign('x'),
  };
  return pick([
    undefined,
    { signature: new Uint8Array(0), vouchers: [] },
    { signature: new Uint8Array(64), vouchers: [voucher] },
    { signature: handshake.isProved ? handshake.signature() : new Uint8Array(64), vouchers: [voucher, voucher] },
  ]);
}

/** Makes one forged call to a random method. Settles when the node ends the call. */
async function attack(findings: OutsiderKnowledge, peer: Peer, wanted: Member): Promise<void> {
  const { pick, key, clusterId } = findings;
  const method = pick([
    'Deliver',
    'Deliver',
    'Deliver',
    'Forward',
    'FetchRecords',
    'Relay',
    'Join',
    'Introduce',
  ] as const);
  if (method === 'Introduce') {
    const self = pick([
      undefined,
      { actorId: pick([1, 2, 3, 0, 70_000]), instanceId: key.instance, address: pick(['127.0.0.1:9', 'x']) },
    ]);
    await peer.unary('introduce', { self, clusterId: pick(['', clusterId]) }, { timeoutMs: CALL_MS });
    return;
  }
  const handshake = forgedHandshake(findings, wanted, method);
  const options = { metadata: handshake.metadata, timeoutMs: CALL_MS };
  if (method === 'Relay') return await relayForgedRead(findings, peer, handshake);
  if (method === 'Deliver') {
    const call = peer.duplex('deliver', options);
    call.onHeaders((header) => {
      prove(handshake, header);
      const value = forgedProof(findings, handshake);
      if (value !== undefined)
        void call.send({ group: 0, message: { $case: 'proof', value }, more: [], replicas: undefined });
      const message = (): proto.DeliverRequest => ({
        group: pick([0, 1, 2]),
        message: anyMessage(pick),
        more: [],
        replicas: undefined,
      });
      void call.send({ ...message(), more: [message(), message()] });
      call.end();
    });
    await call.receive(() => undefined);
  } else if (method === 'Forward') {
    const call = peer.duplex('forward', options);
    call.onHeaders((header) => {
      prove(handshake, header);
      const proof = forgedProof(findings, handshake);
      const packed = { body: Buffer.alloc(pick([0, 100])), count: pick(NUMBERS.slice(0, 9)), checksum: 0 };
      void call.send({
        requestId: pick(NUMBERS),
        group: 1,
        packed: pick([undefined, packed]),
        producer: undefined,
        conditions: [],
        proof,
        key: undefined,
      });
      call.end();
    });
    await call.receive(() => undefined);
  } else if (method === 'FetchRecords') {
    const call = peer.duplex('fetchRecords', options);
    call.onHeaders((header) => {
      prove(handshake, header);
      void call.send({
        group: 1,
        fromIndex: pick(NUMBERS),
        toIndex: pick(NUMBERS),
        proof: forgedProof(findings, handshake),
        erasureIndex: 0,
        inBulk: false,
      });
      call.end();
    });
    await call.receive(({ records }) => assert.deepEqual(records, [], 'only members may fetch records'));
  } else {
    const call = peer.duplex('join', options);
    call.onHeaders((header) => {
      prove(handshake, header);
      const proof = forgedProof(findings, handshake);
      const predecessorInstance = pick(['', ...findings.members.map(({ instance }) => instance)]);
      void call.send({
        proof,
        predecessorInstance,
        predecessorKey: key.publicKey,
        predecessorSignature: key.sign('x'),
      });
      call.end();
    });
    await call.receive(() => assert.fail('an outsider must not join'));
  }
}

/** Relays a read on behalf of a forged principal with all permissions. */
async function relayForgedRead(findings: OutsiderKnowledge, peer: Peer, handshake: CallerHandshake): Promise<void> {
  const relay = peer.duplex('relay', { metadata: handshake.metadata, timeoutMs: CALL_MS });
  relay.onHeaders((header) => {
    prove(handshake, header);
    const permissions = [{ actions: [...ACTIONS], streams: [], namespaces: [], groups: [] }];
    const call = {
      name: 'events.read',
      principal: 'root',
      permissions,
      request: encodePlainData({ stream: '' }),
    };
    void relay.send({ proof: forgedProof(findings, handshake), call, said: new Uint8Array(0) });
  });
  await relay.receive(() => assert.fail('only members may relay calls'));
}

/** Processes the handshake headers, and continues even if a different node than the intended one responded. */
function prove(handshake: CallerHandshake, header: (key: string) => string | undefined): void {
  try {
    handshake.verifyHeaders(header);
  } catch (error) {
    assert.ok(error instanceof FlotillaError);
  }
}

export class Outsider {
  private readonly peers: readonly Peer[];
  private readonly known: Omit<OutsiderKnowledge, 'pick'>;

  private constructor(peers: readonly Peer[], known: Omit<OutsiderKnowledge, 'pick'>) {
    this.peers = peers;
    this.known = known;
  }

  /** Collects each node's identity. Pass `security` to simulate a former member that still has the cluster key. */
  static async meet(addresses: readonly string[], security?: ChannelSecurity): Promise<Outsider> {
    const peers = addresses.map((address) => new RpcClient(proto.PeerServiceDefinition, address, { security }));
    const own = { self: { actorId: 9, instanceId: '0'.repeat(32), address: '127.0.0.1:9' }, clusterId: '' };
    const introductions = await Promise.all(peers.map((peer) => peer.unary('introduce', own, { timeoutMs: MEET_MS })));
    const members = introductions.map(({ self }) => {
      assert.ok(self !== undefined);
      return { actor: actorId(self.actorId), instance: self.instanceId, address: self.address };
    });
    return new Outsider(peers, { clusterId: introductions[0]?.clusterId ?? '', members, key: NodeKey.generate() });
  }

  /** Returns an outsider with the same knowledge but different channel security. */
  connectedBy(security: ChannelSecurity | undefined): Outsider {
    const peers = this.peers.map(({ address }) => new RpcClient(proto.PeerServiceDefinition, address, { security }));
    return new Outsider(peers, this.known);
  }

  /**
   * Makes one forged call to the node at index `place` and returns the error code. Fails if the call obtains any data.
   */
  async attack(place: number, random: Random): Promise<ErrorCode | undefined> {
    const pick: Pick = (choices) => choices[Math.floor(random() * choices.length)] as (typeof choices)[number];
    const findings = { ...this.known, pick };
    const wanted = present(findings.members[place], 'the node is known');
    try {
      await attack(findings, present(this.peers[place], 'the node is known'), wanted);
      return undefined;
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      return error.code;
    }
  }

  close(): void {
    for (const peer of this.peers) peer.close();
  }
}
