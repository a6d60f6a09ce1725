import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { FlotillaClient, Producer } from '../../../src/client/index.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { outputOf } from '../../support/docs.ts';
import { ResponseDropper } from '../../support/faults/response-dropper.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { newEvent } from '../../support/processes/cluster-node.ts';
import { startFlotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

const WORKERS = 4;
/** The number of leader kills. Set PRODUCER_KILLS=10 for a longer run. */
const KILLS = Number(process.env['PRODUCER_KILLS'] ?? 2);
const DIAL_THROUGH = fileURLToPath(new URL('../../support/faults/dial-through.cjs', import.meta.url));

test(
  'a default producer stores each event once while leaders are killed and every third response is lost',
  withReadyCluster({}, async (cluster, context) => {
    const droppers = await Promise.all(cluster.nodes.map(({ port }) => ResponseDropper.to(port, { every: 3 })));
    context.after(() => Promise.all(droppers.map((dropper) => dropper.close())));
    const through = Object.fromEntries(cluster.nodes.map(({ port }, at) => [port, droppers[at]?.port]));
    const hosts = cluster.nodes.map(({ address }) => address).join(',');
    const command = startFlotilla(['produce', '-n', '/once', '--stdin', '-H', hosts], {
      env: { NODE_OPTIONS: `--require ${DIAL_THROUGH}`, DIAL_THROUGH: JSON.stringify(through) },
    });
    let sent = 0;
    const write = (lines: number): void => {
      for (let line = 0; line < lines; line++) command.write(`line ${sent++}\n`);
    };
    const printed = (): string[] => command.stdout.split('\n').filter((line) => /^\d{25}$/.test(line));
    const progress = (): Promise<unknown> =>
      until(`${sent} ids are printed`, () => printed().length === sent, {
        state: () => `${printed().length}; ${command.stderr}`,
      });
    // Lines written while a batch is in flight are combined, so write a few at a time to create many batches.
    const send = async (lines: number): Promise<void> => {
      for (const end = sent + lines; sent < end; await progress()) write(10);
    };
    await send(300);
    for (let kill = 0; kill < KILLS; kill++) {
      const leader = await cluster.leader();
      await send(200);
      write(200);
      await leader.kill('SIGKILL');
      await send(200);
      leader.start();
      await cluster.ready();
    }
    command.endInput();
    const { code, stderr } = await command.result();
    assert.equal(code, 0, stderr);
    const dropped = droppers.reduce((sum, dropper) => sum + dropper.dropped, 0);
    context.diagnostic(`${sent} events, ${dropped} responses lost`);
    assert.ok(dropped > KILLS, `${dropped} responses were lost`);
    const dump = await cluster.equalDumps();
    assert.deepEqual(
      dump.map(({ id, data }) => `${id} ${data}`),
      printed().map((id, line) => `${id} line ${line}`),
    );
  }),
);

test(
  'named producers store each event once, at its acknowledged id, when the leader or all nodes are killed',
  withReadyCluster({}, async (cluster) => {
    // Use a long timeout, so that no outcome is unknown even on a busy machine.
    const client = cluster.client({ timeoutMs: 60_000 });
    const idle: Producer[] = [];
    for (let made = 0; made < WORKERS; made++) idle.push(await client.openProducer(`worker-${made}`));
    const producers = new RecordedProducers((event) => appendBy(idle, event), { workers: WORKERS, isPaced: true });
    await producers.progress(40);
    for (let kill = 0; kill < 2; kill++) {
      const leader = await cluster.leader();
      await leader.kill('SIGKILL');
      await producers.progress(WORKERS + 1);
      leader.start();
      await cluster.ready();
      await producers.progress(20);
    }
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
    for (const node of cluster.nodes) node.start();
    await cluster.ready();
    await producers.progress(20);
    await producers.stop();
    assert.equal(producers.refused.size + producers.unknown.size, 0);
    const dump = await cluster.equalDumps();
    producers.verify(dump);
    assert.equal(dump.length, producers.acknowledged.size, 'no event is duplicated');
  }),
);

test(
  'reopening a producer name on any node resumes its sequence and fences the previous instance',
  withReadyCluster({}, async (cluster) => {
    const [one, other] = [clientOf(cluster, 1), clientOf(cluster, 2)];
    const before = await one.openProducer('import-2026');
    for (const data of ['a', 'b']) await before.append([{ namespace: '/n', data }]);
    const after = await other.openProducer('import-2026');
    assert.equal(after.lastSequence, 2);
    await assert.rejects(before.append([{ namespace: '/n', data: 'c' }]), { code: 'PRODUCER_FENCED' });
    await after.append([{ namespace: '/n', data: 'd' }]);
    const events = (await cluster.equalDumps()).map(({ data }) => data);
    assert.deepEqual(events, ['a', 'b', 'd']);
    await assert.rejects(one.openProducer('no/name'), {
      code: 'INVALID_ARGUMENT',
      message: /name: "no\/name" is not a producer name/,
    });
  }),
);

test(
  'plain gRPC rejects an invalid producer stamp, and returns the original ids for a repeated one',
  withReadyCluster({}, async (cluster) => {
    const [client, opened] = [cluster.node(1).connect(), await openAtLeader(cluster)];
    const append = async (producer: Partial<Stamp>, data = 'x'): Promise<string> => {
      const events = [newEvent({ namespace: '/n', data: Buffer.from(data) })];
      const stamp = { ...opened, sequence: 1, firstSentMsAgo: 0, bornAfter: 0, ...producer };
      const { receipt } = await client.unary('append', {
        stream: '',
        events,
        conditions: [],
        packed: undefined,
        idempotencyKey: '',
        contentDigest: undefined,
        job: undefined,
        producer: stamp,
      });
      return receipt?.firstId ?? '';
    };
    const id = await append({});
    assert.equal(await append({}), id);
    for (const [stamp, code, message] of [
      [{ producerId: 0 }, 'INVALID_ARGUMENT', /producer\.producer_id: is missing/],
      [{ epoch: 0 }, 'INVALID_ARGUMENT', /producer\.epoch: is missing/],
      [{ sequence: 0 }, 'INVALID_ARGUMENT', /producer\.sequence: is missing/],
      [{ epoch: 3 }, 'INVALID_ARGUMENT', /producer\.epoch: .* has epoch 2, not 3/],
      [{ sequence: 3 }, 'SEQUENCE_GAP', /3 does not follow 1/],
      [{ sequence: Number.MAX_SAFE_INTEGER }, 'SEQUENCE_GAP', /does not follow 1/],
      [{ producerId: 7 }, 'PRODUCER_EXPIRED', /producer 7 is unknown/],
      [{ incarnation: 'f'.repeat(32) }, 'POSITION_MISMATCH', /producer\.incarnation: the stream has incarnation/],
    ] as const)
      await assert.rejects(append(stamp), { code, message }, JSON.stringify(stamp));
    await assert.rejects(append({}, 'other'), { code: 'SEQUENCE_REUSED' });
    client.close();
    assert.equal((await cluster.equalDumps()).length, 1);
  }),
);

test(
  'the example in docs/guides/producing.md can be rerun without creating duplicates',
  withReadyCluster({}, async (cluster) => {
    for (let run = 1; run <= 2; run++)
      assert.equal(
        await outputOf('guides/producing.md', 'openProducer', cluster.node(3)),
        '3 batches appended\n',
        `run ${run}`,
      );
    assert.deepEqual(
      (await cluster.equalDumps()).map(({ data }) => data),
      ['first', 'second', 'third'],
    );
  }),
);

interface Stamp {
  readonly incarnation: string;
  readonly producerId: number;
  readonly epoch: number;
  readonly sequence: number;
}

/** Appends through an idle producer. There is one producer per worker. */
async function appendBy(
  idle: Producer[],
  event: Parameters<FlotillaClient['produce']>[0],
): ReturnType<FlotillaClient['produce']> {
  const producer = idle.pop();
  assert.ok(producer !== undefined, 'a worker has a producer');
  try {
    return await producer.append([event]);
  } finally {
    idle.push(producer);
  }
}

function clientOf(cluster: Cluster, actor: number): FlotillaClient {
  return cluster.client({ hosts: cluster.node(actor).address });
}

async function openAtLeader(cluster: Cluster): Promise<Stamp> {
  const client = (await cluster.leader()).connect();
  const { producerId, epoch, incarnation } = await client.unary('openProducer', { stream: '', name: 'over-grpc' });
  client.close();
  return { producerId, epoch, incarnation, sequence: 0 };
}
