/** Runs `flotilla dev` in a pseudo-terminal, which `script` from util-linux provides. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { stripVTControlCharacters } from 'node:util';
import { FlotillaClient } from '../../../src/client/index.ts';
import { CommandProcess, QUICK_COMMAND } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { devFixture, READY } from './dev-fixture.ts';

/** In `line`, DEV stands for the command. */
function inTerminal(args: readonly string[], line = 'exec DEV'): CommandProcess {
  const dev = [process.execPath, QUICK_COMMAND, ...args].map((word) => `'${word}'`).join(' ');
  const env = { TERM: 'xterm', SHELL: '/bin/sh' };
  return new CommandProcess('script', ['-qefc', line.replace('DEV', dev), '/dev/null'], { env });
}

/** Waits until the latest table matches, and returns the first capture group. Spaces are collapsed. */
function shows(terminal: CommandProcess, pattern: string): Promise<string> {
  const state = (): string =>
    stripVTControlCharacters(terminal.stdout.split('  NODE  ').at(-1) ?? '').replace(/ +/g, ' ');
  const found = (): string | undefined => new RegExp(pattern, 'm').exec(state())?.slice(0, 2).at(-1);
  return until(`the view shows ${pattern}`, found, { state });
}

test('keyboard shortcuts partition, heal, kill and restart nodes, and quit', async (context) => {
  const { args, port, nodePids } = await devFixture(context, 3);
  const terminal = inTerminal(args, 'DEV && stty -a');
  const clientOf = (actor: string): FlotillaClient =>
    new FlotillaClient({ hosts: `127.0.0.1:${port + Number(actor) - 1}`, followLeader: false });
  const first = await shows(terminal, '(\\d) up leader');
  terminal.write(`${first}p`);
  await using majority = clientOf(await shows(terminal, `([^${first}]) up leader .* ok`));
  const { id, logIndex } = await majority.produce({ namespace: '/a', data: 'missed' });

  const pid = await shows(terminal, `> ${first} up .* partitioned .* (\\d+)$`);
  terminal.write('rrr');
  const commit = await shows(terminal, `> ${first} up \\w+ \\d+ (\\d+) partitioned .* (?!${pid})\\d+$`);
  assert.ok(Number(commit) < logIndex);
  assert.equal(nodePids().length, 3);
  await using minority = clientOf(first);
  const reachable = async (client: FlotillaClient): Promise<number> =>
    (await client.status()).filter((node) => node.reachable).length;
  assert.equal(await reachable(minority), 1);
  assert.ok((await reachable(majority)) < 3);

  terminal.write('h');
  await until(
    'the node has caught up',
    async () => Number(await shows(terminal, '> \\d up \\w+ \\d+ (\\d+) ok')) >= logIndex,
  );
  assert.equal((await minority.get(id)).text(), 'missed');

  terminal.write('1\x1b[A9?k\x1b[Bk');
  await shows(terminal, '> 1 down[^]* 2 up[^]* 3 down[^]*1 of 3 \\(no majority\\)');
  assert.equal(nodePids().length, 1);
  terminal.write('r3r');
  await shows(terminal, 'leader[^]*Connected: 3 of 3');
  assert.equal((await majority.get(id)).text(), 'missed');

  terminal.write('rq');
  const { code, stdout } = await terminal.result();
  assert.deepEqual([code, nodePids()], [0, []]);
  assert.match(stdout, /All nodes have stopped.*\sicanon\s.*\secho\s/s);
});

test('the status view stays open while all nodes are down, and Ctrl-C closes it', async (context) => {
  const { args, nodePids } = await devFixture(context, 1);
  const terminal = inTerminal(args);
  process.kill(Number(await shows(terminal, 'up leader .* (\\d+)\\r')), 'SIGKILL');
  await shows(terminal, '1 down');
  terminal.write('r');
  await shows(terminal, '1 up leader');
  terminal.write('\x03');
  assert.deepEqual([(await terminal.result()).code, nodePids()], [0, []]);
});

test('closing the terminal stops the nodes', async (context) => {
  const { args, nodePids, nodesGone } = await devFixture(context, 1);
  const terminal = inTerminal(args);
  await shows(terminal, 'up leader');
  assert.equal(nodePids().length, 1);
  terminal.kill('SIGKILL');
  await nodesGone();
});

test('closing the output stops the nodes', async (context) => {
  const { args, nodePids } = await devFixture(context, 1);
  assert.match((await inTerminal(args, 'DEV | head -1').result()).stdout, /^Starting a cluster .*\r\n$/);
  assert.deepEqual(nodePids(), []);
});

for (const [name, line, key] of [
  ['a background job', "set -m; DEV & trap 'kill $!' HUP; read line; kill $!; wait $!", '\n'],
  ['--plain', 'exec DEV --plain', '\x03'],
] as const)
  test(`${name} runs without the status view`, async (context) => {
    const { args, nodePids } = await devFixture(context, 1);
    const terminal = inTerminal(args, line);
    await terminal.waitForOutput(READY);
    terminal.write(key);
    const { code, stdout } = await terminal.result();
    assert.deepEqual([code, nodePids()], [0, []]);
    assert.doesNotMatch(stdout, /\[k\] kill/);
  });
