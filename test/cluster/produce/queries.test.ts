import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { Event } from '../../../src/client/index.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';
import type { Attempt, Item } from './query-writers.ts';

const WRITERS_PROGRAM = fileURLToPath(new URL('./query-writers.ts', import.meta.url));
const PROCESSES = 4;
const WRITERS_EACH = 5;
/** Reading only the newest events keeps an attempt's cost constant. */
const READ_EVENTS = 3;
const LEADER_CHANGES = scaled(3, 30);
const ATTEMPTS_PER_LEADER = 400;
const SEED = scaled(1, Date.now() % 2 ** 30);

function matches(query: readonly Item[], { namespace, type = '', tags: own }: Event): boolean {
  return query.some(
    ({ glob = '/*', types = [type], tags = [] }) =>
      namespace.startsWith(glob.slice(0, -1)) && types.includes(type) && tags.every((tag) => own.includes(tag)),
  );
}

/** Checks an attempt against a full scan of the log. Returns whether it appended its event. */
function checkAttempt(attempt: Attempt, log: readonly Event[]): boolean {
  const { name, query, read, outcome, conflict, isUnrelated } = attempt;
  const about = JSON.stringify(attempt);
  const matching = log.filter((event) => matches(query, event)).map(({ counter }) => counter);
  const after = read.at(-1) ?? 0;
  const earlier = matching.filter((counter) => counter <= after);
  assert.deepEqual(read, earlier.slice(-READ_EVENTS), `the read skipped or invented an event: ${about}`);
  const stored = log.filter((event) => event.text() === name);
  if (outcome === 'CONDITION_FAILED') {
    assert.ok(!isUnrelated, `an unrelated writer was refused: ${about}`);
    assert.ok(conflict > after && matching.includes(conflict), `refused without a conflict: ${about}`);
    assert.deepEqual(stored, [], about);
    return false;
  }
  assert.deepEqual(
    stored.map(({ id }) => id),
    [outcome],
    about,
  );
  const between = matching.filter((counter) => counter > after && counter < (stored[0]?.counter ?? 0));
  assert.deepEqual(between, [], `the condition did not hold: ${about}`);
  return true;
}

test(
  'concurrent writers with overlapping queries append only if their conditions hold, across leader changes',
  withReadyCluster({}, async (cluster, context) => {
    context.diagnostic(`seed ${SEED}`);
    const attempts: Attempt[] = [];
    const hosts = cluster.nodes.map(({ address }) => address).join();
    const children = Array.from({ length: PROCESSES }, (_, at) => {
      const args = [WRITERS_PROGRAM, hosts, ...[SEED + at * WRITERS_EACH, WRITERS_EACH, READ_EVENTS].map(String)];
      const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] });
      context.after(() => child.kill('SIGKILL'));
      createInterface({ input: child.stdout }).on('line', (line) => attempts.push(JSON.parse(line)));
      return { child, closed: once(child, 'close') };
    });
    const progress = async (): Promise<void> => {
      const from = attempts.length;
      const writersOf = (made: Attempt[]): number => new Set(made.map(({ name }) => name.split('/')[0])).size;
      await until('every writer makes progress', () => {
        assert.ok(children.every(({ child }) => child.exitCode === null));
        const made = attempts.slice(from);
        return made.length >= ATTEMPTS_PER_LEADER && writersOf(made) === PROCESSES * WRITERS_EACH;
      });
    };

    await progress();
    for (let change = 0; change < LEADER_CHANGES; change++) {
      const leader = await cluster.leader();
      const isPause = change % 3 === 1;
      await (isPause ? leader.pause() : leader.kill());
      await progress();
      if (isPause) leader.resume();
      await cluster.start();
    }
    for (const { child } of children) child.stdin.end();
    for (const { closed } of children) assert.deepEqual(await closed, [0, null]);

    const log = await Array.fromAsync(cluster.client().read());
    const appended = attempts.filter((attempt) => checkAttempt(attempt, log));
    const contended = appended.filter(({ isUnrelated }) => !isUnrelated).length;
    context.diagnostic(`${attempts.length} attempts, ${appended.length} appended, ${contended} of them contended`);
    assert.equal(appended.length, log.length);
    assert.ok(contended > 50 && appended.length - contended > 50 && attempts.length - appended.length > 50);
    await cluster.equalDumps();
  }),
);
