/** A node of 0.9.0 would delete the base of a large run, so workers store none until the last node is upgraded. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineTask } from '../../../src/client/index.ts';
import { ifRemoved } from '../../../src/tasks/index.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { commandOf } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { LAST_RELEASE, releaseBuild } from './release-build.ts';

const MAX_AGE_MS = 6000;
const TURNS = [0, 1, 2, 3];
/** A record with one such value exceeds 16 KiB. */
const LARGE = 20_000;
/** A record with three such values exceeds one event. */
const HUGE = 400_000;
const KEY = 'tasks --allow append,read,consume -n /_tasks/** -n /$due/_tasks/**';

/** One task with its worker. The run `large` waits after every step, and the run `huge` only after its last. */
class Agent {
  readonly calls = { large: [], huge: [] };
  readonly refusals: string[] = [];
  readonly task;
  private readonly stopping = new AbortController();
  private readonly working;

  constructor(client, name: string) {
    this.task = client.task(defineTask(name));
    const onFailure = ({ code }, { id }) => code === 'UPGRADE_NEEDED' && this.refusals.push(id);
    this.working = this.task.work((id, step) => this.handle(id, step), { signal: this.stopping.signal, onFailure });
  }

  private async handle(id: string, step) {
    const intact = [];
    for (const turn of TURNS) {
      const expected = String(turn).repeat(id === 'huge' ? HUGE : LARGE);
      const text = await step.run(`turn-${turn}`, () => {
        this.calls[id].push(turn);
        return expected;
      });
      if (text === expected) intact.push(turn);
      if (id === 'large' || turn === TURNS.at(-1)) await step.waitFor(`go-${turn}`);
    }
    return intact;
  }

  async untilWaiting(id: string, turn: number): Promise<void> {
    await until(`${id} waits after turn ${turn}`, async () => {
      const { state, waitingFor, error } = await this.task.get(id).info();
      assert.equal(error, undefined);
      return state === 'waiting' && waitingFor.includes(`go-${turn}`);
    });
  }

  async endTurn(id: string, turn: number): Promise<void> {
    assert.equal(await this.task.get(id).send(`go-${turn}`, true), true);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.stopping.abort();
    await this.working;
  }
}

test(
  'large runs outlast retention and a rolling upgrade from the last release, also with a key for only the tasks',
  withCluster({ isSecure: true }, async (cluster) => {
    const programs = new Map(cluster.nodes.map((node) => [node, node.program]));
    for (const node of cluster.nodes) node.program = [commandOf(await releaseBuild(LAST_RELEASE))];
    await cluster.start();
    const { ca, identity, path } = cluster.key;
    const admin = cluster.client({ ca, identity });
    await admin.setStream({ maxAgeMs: MAX_AGE_MS });
    const key = await cluster.command(cluster.node(1), ['key', 'create', ...KEY.split(' '), '--cluster-key', path]);
    assert.equal(key.code, 0, key.stderr);
    await using unlimited = new Agent(cluster.client({ ca, identity }), 'unlimited');
    await using limited = new Agent(cluster.client({ ca, apiKey: key.stdout.trim() }), 'limited');
    const each = (action) => Promise.all([unlimited, limited].map(action));
    const stored = (type: string) =>
      Array.fromAsync(admin.read({ glob: '/_tasks/*/*', types: [type] }), ({ namespace }) => namespace).catch(
        ifRemoved(() => stored(type)),
      );
    const untilExpired = (type: string) =>
      until(`retention has deleted each ${type}`, async () => (await stored(type)).length === 0);
    const upgrade = async (node): Promise<void> => {
      assert.deepEqual(await stored('base'), []);
      assert.equal((await node.kill('SIGTERM')).code, 0);
      node.program = programs.get(node);
      node.start();
      await cluster.ready();
    };

    await each(({ task }) => task.start('large', { id: 'large' }));
    await each((agent) => agent.untilWaiting('large', 0));
    assert.deepEqual(await stored('base'), []);
    await untilExpired('step');

    await each(({ task }) => task.start('huge', { id: 'huge' }));
    await each(({ refusals }) => until('the huge run waits for the upgrade', () => refusals.length > 0));
    for (const turn of [0, 1]) {
      const node = cluster.nodes[turn];
      await upgrade(node);
      // The first turn has a new leader and old followers, and the second an old leader and new followers.
      await admin.transferLeadership(turn === 0 ? node.actor : cluster.node(3).actor);
      await each((agent) => agent.endTurn('large', turn));
      await each((agent) => agent.untilWaiting('large', turn + 1));
    }
    await each(({ refusals }) => until('the huge run was tried again', () => refusals.length > 1));

    await upgrade(cluster.node(3));
    await each((agent) => agent.untilWaiting('huge', 3));
    await each((agent) => agent.endTurn('large', 2));
    await each((agent) => agent.untilWaiting('large', 3));
    await until('all four runs have a base', async () => new Set(await stored('base')).size === 4);
    await untilExpired('step');

    // The outputs must not expire before they are read.
    await admin.setStream({ maxAgeMs: 1000 * MAX_AGE_MS });
    await each(async (agent) => {
      for (const id of ['large', 'huge']) {
        await agent.endTurn(id, 3);
        assert.deepEqual(await agent.task.get(id).result(), TURNS);
      }
      assert.deepEqual([agent.calls, new Set(agent.refusals)], [{ large: TURNS, huge: TURNS }, new Set(['huge'])]);
    });
  }),
);
