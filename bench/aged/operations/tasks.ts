/** The operator's tasks, as docs/operations describes them. */

import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { open, rm } from 'node:fs/promises';
import { join } from 'node:path';
import * as v from 'valibot';
import { present } from '../../../src/base/index.ts';
import { builtClient } from '../../harness/built-client.ts';
import type { Application } from './application.ts';
import { ACTORS, type Deployment } from './deployment.ts';
import {
  leaderOf,
  untilBackedUp,
  untilIndexed,
  untilMerged,
  untilPurged,
  untilSafeToStop,
  untilVoting,
} from './health.ts';
import { copyFiles } from './seed.ts';

export interface Trial {
  readonly deployment: Deployment;
  /** Starts the measurement. Everything before it is preparation. */
  begin(): void;
  /** Reports a duration under this name. Default: the time since `begin`. */
  mark(name: `${string}Ms`, durationMs?: number): void;
  /** Starts the application if necessary, and returns once a command has ended. */
  serve(): Promise<Application>;
}

export const TASKS = {
  async upgrade(trial) {
    const { deployment, mark } = trial;
    await beginUnderLoad(trial);
    await rollingRestart(deployment, (actor) =>
      deployment.update({ releases: { ...deployment.state.releases, [actor]: undefined } }),
    );
    mark('restartedMs');
    await untilIndexed(deployment);
  },

  async failover(trial) {
    const { deployment, mark } = trial;
    const application = await beginUnderLoad(trial);
    const leader = await leaderOf(deployment);
    await deployment.stop([leader], 'SIGKILL');
    await application.probe();
    mark('failoverMs');
    await deployment.start([leader]);
    await untilIndexed(deployment);
  },

  async 'lose-index'(trial) {
    const { deployment, mark } = trial;
    const application = await beginUnderLoad(trial);
    const leader = await leaderOf(deployment);
    await deployment.stop([leader], 'SIGKILL');
    await remove(deployment.replicaPath(leader, 'index'));
    await deployment.start([leader]);
    mark('readyMs');
    // The node could also win the election, or get the stream back when leaders are balanced.
    await using client = await deployment.connect();
    await client.transferLeadership(leader).catch((error: unknown) => deployment.note(`no transfer: ${error}`));
    await application.probeThrough(leader);
    await untilIndexed(deployment);
  },

  async replace(trial) {
    const { deployment, mark } = trial;
    await beginUnderLoad(trial);
    const leader = await leaderOf(deployment);
    const lost = (leader % ACTORS.length) + 1;
    await deployment.stop([lost], 'SIGKILL');
    await deployment.cli('cluster', 'remove', String(lost), '-H', deployment.hostOf(leader));
    await remove(deployment.path('data', `node-${lost}`));
    mark('removedMs');
    await addNodes(trial, [lost], leader);
  },

  async backup(trial) {
    const { deployment, mark } = trial;
    if (deployment.state.backup !== undefined) {
      await deployment.stop(ACTORS, 'SIGKILL');
      deployment.update({ backup: undefined, hadBackup: true });
    }
    await beginUnderLoad(trial);
    deployment.update({ backup: String(Date.now()) });
    await rollingRestart(deployment);
    mark('restartedMs');
    await untilBackedUp(deployment);
  },

  async restore({ deployment, begin, mark, serve }) {
    assert.ok(deployment.state.backup !== undefined, 'run the task "backup" first');
    await deployment.start(membersOf(deployment));
    await untilBackedUp(deployment);
    const before = await extentOf(deployment);
    await deployment.stop(ACTORS, 'SIGKILL');
    // The old cluster stays until the restore has succeeded, so that the other tasks can run after a failure.
    const restored = deployment.path('restored');
    const replaced = deployment.path('replaced');
    await Promise.all([restored, replaced].map(remove));
    mark('plainCopyMs', await timePlainCopy(deployment.path('data', 'node-1'), restored));
    begin();
    await deployment.cli('restore', ...(await deployment.backupArguments()), '--replace', '-d', restored, '-A', '1');
    mark('restoredMs');
    renameSync(deployment.path('data'), replaced);
    renameSync(restored, deployment.path('data'));
    await deployment.start([1]);
    mark('readyMs');
    assert.deepEqual(await extentOf(deployment), before);
    await serve();
    mark('firstCommandMs');
    await remove(replaced);
    await untilIndexed(deployment);
    await untilBackedUp(deployment);
    await untilPurged(deployment);
  },

  async grow(trial) {
    const { deployment, begin, serve } = trial;
    if (membersOf(deployment).length > 1) {
      await deployment.stop(ACTORS, 'SIGKILL');
      await remove(deployment.path('data'));
      copyFiles(present(deployment.state.store, 'the store is known'), deployment.path('data'));
      deployment.update({ backup: undefined, hadBackup: false });
    }
    await deployment.start([1]);
    await untilMerged(deployment);
    await serve();
    begin();
    await addNodes(trial, ACTORS.slice(1), 1);
  },

  async migrate(trial) {
    const { deployment, mark } = trial;
    const { defineEvents } = builtClient(deployment.options.checkout);
    // A new name makes the task repeatable.
    const name = `buyer-${Date.now().toString(36)}`;
    const data = v.looseObject({ customer: v.number() });
    const events = defineEvents({
      '/orders/{id}/placed': { data, tags: (event) => ({ [name]: event.data.customer }) },
    });
    await beginUnderLoad(trial);
    await using client = await deployment.connect();
    const endAt = (await client.stream()).lastId ?? undefined;
    await client.typed(events).migrate({
      signal: deployment.signal,
      onProgress: ({ phase }) => mark(phase === 'checking' ? 'checkedMs' : 'taggedMs'),
    });
    const idsOf = async (tag: string): Promise<string[]> =>
      (await Array.fromAsync(client.read({ tags: [tag], glob: '/orders/*/placed', endAt }))).map(({ id }) => id);
    assert.deepEqual(await idsOf(`${name}:0`), await idsOf('customer:0'));
    await untilIndexed(deployment);
  },

  async repair(trial) {
    const { deployment } = trial;
    await beginUnderLoad(trial);
    const leader = await leaderOf(deployment);
    const repairs = async (): Promise<number> => (await deployment.metric(leader, 'segments_repaired_total')) || 0;
    const before = await repairs();
    const times = corruptSegment(deployment.replicaPath(leader, 'segments'));
    const eventsOn = async (actor: number): Promise<string[]> => {
      await using client = await deployment.connect({ hosts: deployment.hostOf(actor), discover: false });
      const events = await Array.fromAsync(client.read({ ...times, signal: deployment.signal }));
      return events.map((event) => `${event.id} ${event.text()}`);
    };
    const events = await eventsOn(leader);
    await deployment.until('the segment is repaired', async () => (await repairs()) > before);
    trial.mark('repairedMs');
    assert.deepEqual(events, await eventsOn((leader % ACTORS.length) + 1));
  },
} satisfies Record<string, (trial: Trial) => Promise<void>>;

const remove = (path: string): Promise<void> => rm(path, { recursive: true, force: true });

/** Copies and fsyncs a node's files, which is the least that a restore has to do. Deletes the copy. */
async function timePlainCopy(from: string, to: string): Promise<number> {
  const beginMs = performance.now();
  copyFiles(from, to);
  for (const name of readdirSync(to, { recursive: true, encoding: 'utf8' })) {
    await using file = await open(join(to, name));
    await file.sync();
  }
  const durationMs = performance.now() - beginMs;
  await remove(to);
  return durationMs;
}

const membersOf = (deployment: Deployment): number[] =>
  ACTORS.filter((actor) => existsSync(deployment.path('data', `node-${actor}`)));

/** Also completes what an interrupted task has left undone. */
async function beginUnderLoad({ deployment, serve, begin }: Trial): Promise<Application> {
  await deployment.start(ACTORS);
  await untilVoting(deployment);
  await untilIndexed(deployment);
  await untilPurged(deployment);
  await untilMerged(deployment);
  const application = await serve();
  begin();
  return application;
}

async function rollingRestart(deployment: Deployment, whileStopped?: (actor: number) => void): Promise<void> {
  for (const actor of ACTORS) {
    await untilSafeToStop(deployment, actor);
    await deployment.stop([actor], 'SIGTERM');
    whileStopped?.(actor);
    await deployment.start([actor]);
  }
}

async function addNodes({ deployment, mark, serve }: Trial, actors: readonly number[], member: number): Promise<void> {
  await deployment.start(actors);
  mark('readyMs');
  const application = await serve();
  const probe = () => Promise.all(actors.map((actor) => application.probeThrough(actor)));
  await probe();
  await untilVoting(deployment);
  mark('votingMs');
  await probe();
  await untilIndexed(deployment);
  mark('indexedMs');
  await untilSafeToStop(deployment, member);
  mark('safeToStopMs');
  await untilPurged(deployment);
}

async function extentOf(deployment: Deployment): Promise<object> {
  await using client = await deployment.connect();
  const { firstId, lastId, events } = await client.stream();
  return { firstId, lastId, events };
}

/** Flips a bit in the middle of the sealed segments, and returns the times between which that segment's events lie. */
function corruptSegment(folder: string): { since: Date; until: Date } {
  const segments = readdirSync(folder).sort();
  const sealed = segments.map((name) => join(folder, name)).filter((path) => existsSync(join(path, 'footer')));
  const segment = present(sealed[(sealed.length - 1) >> 1], 'the store has a sealed segment');
  const files = readdirSync(join(segment, 'db')).map((name) => join(segment, 'db', name));
  const largest = files.reduce((left, right) => (statSync(left).size >= statSync(right).size ? left : right));
  const bytes = readFileSync(largest);
  bytes.writeUInt8(bytes.readUInt8(bytes.length >> 1) ^ 1, bytes.length >> 1);
  writeFileSync(largest, bytes, { flag: 'r+' });
  const read = (name: string) => JSON.parse(readFileSync(join(segment, name), 'utf8').split('\n')[0] ?? '');
  return { since: new Date(read('header').before.timeMs), until: new Date(read('footer').tail.timeMs) };
}
