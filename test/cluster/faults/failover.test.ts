import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { type CommandProcess, startFlotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

test(
  'produce --stdin survives the death of the leader that it is connected to',
  withReadyCluster({}, async (cluster) => {
    const leader = await cluster.leader();
    const command = startFlotilla(['produce', '-n', '/stdin', '--stdin', '-p', String(leader.port)]);
    const before = sendLines(command, 0, 300);
    await printsIds(command, before);
    await leader.kill('SIGKILL');
    const all = sendLines(command, before, 300);
    await printsIds(command, all);
    command.endInput();
    const { code, stdout, stderr } = await command.result();
    assert.equal(code, 0, stderr);
    const printed = stdout.trimEnd().split('\n');
    assert.equal(printed.pop(), `Successfully produced ${all} events to /stdin`);
    assert.equal(printed.length, all);

    leader.start();
    await cluster.ready();
    const dump = await cluster.equalDumps();
    const byId = new Map(dump.map(({ id, data }) => [id, data]));
    for (const [position, id] of printed.entries()) assert.equal(byId.get(id), `line ${position}`, id);
    assert.deepEqual(printed, [...printed].sort(), 'the ids are in the order of the lines');
    assert.equal(dump.length, all, 'no line is duplicated');
    assert.ok(await readsSameFromEveryNode(cluster, dump.length));
  }),
);

function sendLines(command: CommandProcess, from: number, count: number): number {
  for (let line = from; line < from + count; line++) command.write(`line ${line}\n`);
  return from + count;
}

async function printsIds(command: CommandProcess, count: number): Promise<void> {
  await until(
    `${count} ids are printed`,
    () => {
      assert.equal(command.exit, undefined, command.stderr);
      return command.stdout.split('\n').length > count;
    },
    { state: () => command.stderr },
  );
}

/** Asserts that the CLI reads `events` events from each node. Returns whether the outputs are identical. */
async function readsSameFromEveryNode(cluster: Cluster, events: number): Promise<boolean> {
  const outputs = await Promise.all(cluster.nodes.map((node) => cluster.command(node, ['consume', '--json'])));
  for (const { code, stdout, stderr } of outputs) {
    assert.equal(code, 0, stderr);
    assert.equal(stdout.trimEnd().split('\n').length, events);
  }
  return new Set(outputs.map(({ stdout }) => stdout)).size === 1;
}
