import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { seededRandom } from '../../src/base/index.ts';
import { scaled } from '../support/scale.ts';
import { append, GROUP, newNode, openNode, RecordChain, readAll, scratchDirectory } from './fixture.ts';

const WRITER = fileURLToPath(new URL('./writer.ts', import.meta.url));

/** Runs the writer, kills it after `killAfter` lines of output, and returns all lines. */
async function runWriter(t: TestContext, dir: string, options: { seed: number; killAfter: number }): Promise<string[]> {
  const child = spawn(process.execPath, [WRITER, dir, String(options.seed)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.after(() => child.kill('SIGKILL'));
  const lines: string[] = [];
  for await (const line of createInterface({ input: child.stdout })) {
    lines.push(line);
    if (lines.length === options.killAfter) child.kill('SIGKILL');
  }
  if (child.exitCode === null && child.signalCode === null) await once(child, 'exit');
  return lines;
}

/** Updates the acknowledged records from the writer's output. The kill may have truncated the last line. */
function applyTo(acknowledged: Map<number, number>, lines: readonly string[]): void {
  for (const line of lines) {
    const [word, first, second] = line.split(' ');
    if (word === 'a' && second !== undefined && lines.at(-1) !== line) acknowledged.set(Number(first), Number(second));
    if (word === 't') for (const index of acknowledged.keys()) if (index > Number(first)) acknowledged.delete(index);
  }
}

const ROUNDS = scaled(5, 30);

test('a node that is killed repeatedly loses no acknowledged record', async (t) => {
  const dir = await scratchDirectory(t);
  await (await newNode(t, dir)).close();
  const acknowledged = new Map<number, number>();
  const random = seededRandom(20);
  for (let round = 1; round <= ROUNDS; round++) {
    applyTo(acknowledged, await runWriter(t, dir, { seed: round, killAfter: 20 + Math.floor(random() * 400) }));
    const node = await openNode(t, dir, 16 * 1024);
    const found = new Map((await readAll(node.storage)).map(({ index, checksum }) => [Number(index), checksum]));
    for (const [index, checksum] of acknowledged)
      assert.equal(found.get(index), checksum, `record ${index} in round ${round}`);
    // Any further records were written but not acknowledged. The next run builds on them, so they must survive too.
    for (const [index, checksum] of found) acknowledged.set(index, checksum);
    await node.close();
  }
  assert.ok(acknowledged.size > 50 * ROUNDS, `${acknowledged.size} records`);
});

test('a full disk reports one failure and loses no acknowledged record', async (t) => {
  const dir = await scratchDirectory(t);
  const node = await newNode(t, dir, 1 << 20);
  await node.storage.persist(append(new RecordChain().addMany(1)));
  await node.close();
  // A file size limit simulates a full disk: LevelDB's write fails partway through.
  const child = spawn(
    'bash',
    ['-c', 'ulimit -f 200; trap "" XFSZ; exec "$0" "$@"', process.execPath, WRITER, dir, '5', 'no', String(1 << 20)],
    {
      stdio: ['ignore', 'pipe', 'inherit'],
    },
  );
  t.after(() => child.kill('SIGKILL'));
  const lines: string[] = [];
  for await (const line of createInterface({ input: child.stdout })) lines.push(line);
  const last = lines.at(-1) ?? '';
  assert.match(last, /^f 1 FlotillaError: a write failed/, 'onFailure was called once');
  const again = await openNode(t, dir, 1 << 20);
  const found = new Map((await readAll(again.storage)).map(({ index, checksum }) => [Number(index), checksum]));
  const acknowledged = new Map<number, number>();
  applyTo(acknowledged, lines);
  assert.ok(acknowledged.size > 20);
  for (const [index, checksum] of acknowledged) assert.equal(found.get(index), checksum);
  assert.equal(again.storage.group(GROUP).recovered.tail.index, found.size);
});
