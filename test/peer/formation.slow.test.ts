import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { actorId, FlotillaError, type Member } from '../../src/base/index.ts';
import { NodeKey, proto, SUPPORTED_VERSIONS } from '../../src/codecs/index.ts';
import { RpcServer } from '../../src/grpc-transport/server.ts';
import { memberFromProto } from '../../src/peer/discovery.ts';
import { Formation, type FormationStore, type Founded } from '../../src/peer/index.ts';
import { freePort, freePorts } from '../support/processes/free-ports.ts';
import { recordingLogger, silentLogger, until } from './peer-fixture.ts';

/** An in-memory stand-in for the identity that a data directory keeps across restarts. */
class MemoryStore {
  identity: FormationStore['identity'] = { bootCounter: 1, boots: ['0'.repeat(16)], secret: NodeKey.generate().secret };
  promises = 0;

  async promise(members: readonly Member[]): Promise<void> {
    await new Promise((resolve) => setTimeout(resolve, 2));
    assert.equal(this.identity.promised, undefined, 'a promise is never replaced');
    this.promises++;
    this.identity = { ...this.identity, promised: members };
  }
}

interface Founder {
  readonly formation: Formation;
  readonly founded: Promise<Founded>;
  readonly store: MemoryStore;
  /** The number of introductions received from an actor, which sends one per round. */
  roundsOf(actor: number): number;
  stop(): Promise<void>;
}

interface FounderOptions {
  readonly actor: number;
  readonly port: number;
  readonly peers: readonly string[];
  readonly instance?: string;
  readonly store?: MemoryStore;
  readonly advertise?: string;
}

async function start(context: TestContext, options: FounderOptions, logger = silentLogger): Promise<Founder> {
  const store = options.store ?? new MemoryStore();
  const self: Member = {
    actor: actorId(options.actor),
    instance: options.instance ?? randomBytes(16).toString('hex'),
    address: options.advertise ?? `127.0.0.1:${options.port}`,
  };
  const formation = new Formation({
    self,
    versions: () => SUPPORTED_VERSIONS,
    store,
    peerAddresses: options.peers,
    logger,
  });
  const server = new RpcServer({ onInternalError: (error) => assert.fail(String(error)) });
  const missing = (): Promise<never> => Promise.reject(new FlotillaError('NOT_READY', 'not in this test'));
  const callers: number[] = [];
  server.add(proto.PeerServiceDefinition, {
    introduce: (request) => {
      callers.push(memberFromProto(request.self).actor);
      return formation.introduce(request);
    },
    join: () => Promise.reject(new FlotillaError('FOREIGN_NODE', 'no node joins in this test')),
    deliver: missing,
    forward: missing,
    relay: missing,
    fetchIndex: missing,
    fetchRecords: missing,
  });
  await server.listen('127.0.0.1', options.port);
  const controller = new AbortController();
  const founded = formation.form(controller.signal);
  founded.catch(() => undefined);
  const stop = async (): Promise<void> => {
    controller.abort();
    await founded.catch(() => undefined);
    await server.close(0);
  };
  context.after(stop);
  const roundsOf = (actor: number): number => callers.filter((caller) => caller === actor).length;
  return { formation, founded, store, roundsOf, stop };
}

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

async function clusterOf(founders: readonly Founder[]): Promise<Founded> {
  const all = await Promise.all(founders.map(({ founded }) => founded));
  const [first] = all;
  assert.ok(first !== undefined);
  for (const founded of all) assert.deepEqual(founded, first);
  assert.match(first.clusterId, /^[0-9a-f]{32}$/);
  return first;
}

test('a node without peers immediately forms a single-node cluster', async (context) => {
  const port = await freePort();
  const founded = await clusterOf([await start(context, { actor: 7, port, peers: [] })]);
  assert.deepEqual(founded.membership.voters, [7]);
});

test('three nodes form one cluster despite staggered starts and address aliases', async (context) => {
  const [p1 = 0, p2 = 0, p3 = 0] = await freePorts(3);
  const lists = [
    [`localhost:${p2}`, `127.0.0.1:${p3}`],
    [`127.0.0.1:${p1}`, `localhost:${p3}`],
    [`localhost:${p1}`, `127.0.0.1:${p2}`],
  ];
  const founders: Founder[] = [];
  for (const index of [2, 0, 1]) {
    founders.push(
      await start(context, { actor: index + 1, port: [p1, p2, p3][index] ?? 0, peers: lists[index] ?? [] }),
    );
    await pause(60);
  }
  const { membership, members } = await clusterOf(founders);
  assert.deepEqual(membership.voters, [1, 2, 3]);
  assert.deepEqual(
    members.map(({ address }) => address),
    [p1, p2, p3].map((port) => `127.0.0.1:${port}`),
  );
});

test('a peer list may contain the node itself and duplicates', async (context) => {
  const [p1 = 0, p2 = 0] = await freePorts(2);
  const all = [`127.0.0.1:${p1}`, `localhost:${p1}`, `127.0.0.1:${p2}`, `localhost:${p2}`];
  const { membership } = await clusterOf([
    await start(context, { actor: 1, port: p1, peers: all }),
    await start(context, { actor: 2, port: p2, peers: all }),
  ]);
  assert.deepEqual(membership.voters, [1, 2]);
});

test('nodes with partial peer lists discover each other transitively', async (context) => {
  const [p1 = 0, p2 = 0, p3 = 0] = await freePorts(3);
  const founders = await Promise.all([
    start(context, { actor: 1, port: p1, peers: [`127.0.0.1:${p2}`] }),
    start(context, { actor: 2, port: p2, peers: [`127.0.0.1:${p3}`] }),
    start(context, { actor: 3, port: p3, peers: [`127.0.0.1:${p1}`] }),
  ]);
  assert.deepEqual((await clusterOf(founders)).membership.voters, [1, 2, 3]);
});

test('a node that lists only one peer is included if the cluster is still forming', async (context) => {
  const [p1 = 0, p2 = 0, p3 = 0] = await freePorts(3);
  // Node 1 waits for node 2, so node 3 has introduced itself long before any node can promise.
  const one = await start(context, { actor: 1, port: p1, peers: [`127.0.0.1:${p2}`] });
  const three = await start(context, { actor: 3, port: p3, peers: [`127.0.0.1:${p1}`] });
  await until(() => one.roundsOf(3) > 1, 'node 3 has introduced itself');
  const two = await start(context, { actor: 2, port: p2, peers: [`127.0.0.1:${p1}`] });
  assert.deepEqual((await clusterOf([one, two, three])).membership.voters, [1, 2, 3]);
});

test('formation waits while a founder is missing, and each node reports its address', async (context) => {
  const [p1 = 0, p2 = 0, p3 = 0] = await freePorts(3);
  const { logger, lines } = recordingLogger('info');
  const one = await start(context, { actor: 1, port: p1, peers: [`127.0.0.1:${p2}`, `127.0.0.1:${p3}`] }, logger);
  const two = await start(context, { actor: 2, port: p2, peers: [`127.0.0.1:${p1}`, `127.0.0.1:${p3}`] });
  for (const { formation } of [one, two]) {
    await until(
      () => formation.waitingFor.some((sentence) => sentence.includes(`:${p3}`)),
      'the missing address is named',
    );
  }
  const rounds = Math.max(one.roundsOf(2), two.roundsOf(1)) + 4;
  await until(() => one.roundsOf(2) >= rounds && two.roundsOf(1) >= rounds, 'both have run four more rounds');
  assert.equal(one.store.promises + two.store.promises, 0);
  assert.ok(lines.length >= 1 && lines.length < 8, `${lines.length} lines while nothing changed`);
  const three = await start(context, { actor: 3, port: p3, peers: [`127.0.0.1:${p1}`] });
  await clusterOf([one, two, three]);
  assert.deepEqual(one.formation.waitingFor, []);
});

test('a founder that restarts after its founding promise rejoins the same cluster', async (context) => {
  const [p1 = 0, p2 = 0] = await freePorts(2);
  const instance = randomBytes(16).toString('hex');
  const store = new MemoryStore();
  const one = await start(context, { actor: 1, port: p1, peers: [`127.0.0.1:${p2}`] });
  const two = await start(context, { actor: 2, port: p2, peers: [`127.0.0.1:${p1}`], instance, store });
  await until(() => store.promises === 1, 'node 2 has promised');
  // Node 1 may or may not have seen the promise yet. Formation must succeed in both cases.
  await two.stop();
  const isMissed = (): boolean => one.formation.waitingFor.some((sentence) => sentence.includes(`:${p2}`));
  let hasFormed = false;
  void one.founded.then(() => {
    hasFormed = true;
  });
  await until(() => hasFormed || isMissed(), 'node 1 has formed the cluster or misses node 2');
  const again = await start(context, { actor: 2, port: p2, peers: [`127.0.0.1:${p1}`], instance, store });
  await clusterOf([one, again]);
  assert.equal(store.promises, 1);
});

test('a restarted founder recovers its cluster without contacting a peer', async (context) => {
  const [p1 = 0, p2 = 0] = await freePorts(2);
  const instance = randomBytes(16).toString('hex');
  const store = new MemoryStore();
  const one = await start(context, { actor: 1, port: p1, peers: [`127.0.0.1:${p2}`], instance, store });
  const two = await start(context, { actor: 2, port: p2, peers: [`127.0.0.1:${p1}`] });
  const founded = await clusterOf([one, two]);
  await one.stop();
  await two.stop();
  store.identity = { ...store.identity, clusterId: founded.clusterId };
  const again = await start(context, { actor: 1, port: p1, peers: [`127.0.0.1:${p2}`], instance, store });
  assert.deepEqual(await again.founded, founded);
});

test('a duplicate actor id fails with FOREIGN_NODE, naming both addresses', async (context) => {
  const [p1 = 0, p2 = 0] = await freePorts(2);
  const one = await start(context, { actor: 1, port: p1, peers: [`127.0.0.1:${p2}`] });
  const two = await start(context, { actor: 1, port: p2, peers: [`127.0.0.1:${p1}`] });
  for (const { founded } of [one, two]) {
    await assert.rejects(founded, (error) => {
      assert.ok(error instanceof FlotillaError && error.code === 'FOREIGN_NODE');
      for (const port of [p1, p2]) assert.ok(error.message.includes(`127.0.0.1:${port}`), error.message);
      return true;
    });
  }
});

test('a joining node keeps waiting if the responder does not prove its identity', async (context) => {
  const [p1 = 0, p2 = 0] = await freePorts(2);
  await clusterOf([await start(context, { actor: 1, port: p1, peers: [] })]);
  const stranger = await start(context, { actor: 2, port: p2, peers: [`127.0.0.1:${p1}`] });
  await until(
    () =>
      stranger.formation.waitingFor.some((reason) =>
        /failed to prove that it is actor 1.*no node joins in this test/.test(reason),
      ),
    'it reports why it is waiting',
  );
});

test('a waiting node reports that its actor id belongs to another data directory', async (context) => {
  const [p1 = 0, p2 = 0] = await freePorts(2);
  const one = await start(context, { actor: 1, port: p1, peers: [`127.0.0.1:${p2}`] });
  const two = await start(context, { actor: 2, port: p2, peers: [`127.0.0.1:${p1}`] });
  await clusterOf([one, two]);
  await two.stop();
  const wiped = await start(context, { actor: 2, port: p2, peers: [`127.0.0.1:${p1}`] });
  await until(() => /actor id 2 is taken/.test(wiped.formation.waitingFor.join()), 'it reports the conflict');
});

test('peers from two different clusters fail formation with FOREIGN_NODE', async (context) => {
  const [p1 = 0, p2 = 0, p3 = 0] = await freePorts(3);
  await clusterOf([await start(context, { actor: 1, port: p1, peers: [] })]);
  await clusterOf([await start(context, { actor: 2, port: p2, peers: [] })]);
  const third = await start(context, { actor: 3, port: p3, peers: [`127.0.0.1:${p1}`, `127.0.0.1:${p2}`] });
  await assert.rejects(third.founded, { code: 'FOREIGN_NODE', message: /different clusters/ });
});

test('aborting formation rejects with CANCELLED', async (context) => {
  const [p1 = 0, p2 = 0] = await freePorts(2);
  const one = await start(context, { actor: 1, port: p1, peers: [`127.0.0.1:${p2}`] });
  await one.stop();
  await assert.rejects(one.founded, { code: 'CANCELLED' });
});
