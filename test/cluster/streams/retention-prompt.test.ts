/** Tests the dry run and the confirmation of `stream set`, with and without a terminal. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { firstBatchId } from '../../support/ids.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import {
  CommandProcess,
  type CommandResult,
  flotilla,
  QUICK_COMMAND,
} from '../../support/processes/command-process.ts';

const EVENTS = Array.from({ length: 10 }, () => ({ namespace: '/a' }));

const inScript = (address: string, flags: string): Promise<CommandResult> =>
  flotilla(`stream set -H ${address} ${flags}`.split(' '));

/** Without `answer`, a question makes the command hang, which fails the test. */
async function inTerminal(address: string, flags: string, answer?: string): Promise<CommandResult> {
  const line = `'${process.execPath}' '${QUICK_COMMAND}' stream set -H ${address} ${flags}`;
  const command = new CommandProcess('script', ['-qefc', line, '/dev/null']);
  if (answer !== undefined) {
    await command.waitForOutput(/\[y\/N\]/);
    command.write(`${answer}\n`);
  }
  return await command.result();
}

test(
  'stream set asks only on a terminal, and only if events would be deleted',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const { address } = cluster.node(1);
    const client = cluster.client();
    await client.append(EVENTS);
    const outcomeOf = async ({ code }: CommandResult): Promise<unknown[]> => [
      code,
      (await client.stream()).settings.maxEvents,
    ];

    const dry = await inScript(address, '--max-events 7 --dry-run --yes');
    assert.equal(
      dry.stdout + dry.stderr,
      `Would permanently delete 3 events (${firstBatchId(1)} to ${firstBatchId(3)}) from stream default, and keep 7\n` +
        'Aggregates, conditions and new projections then fail, unless they or the stream have --history partial\n',
    );
    const declined = await inTerminal(address, '--max-events 99 --max-bytes 1', '');
    assert.match(declined.stdout, /delete 10 events.*nothing was changed/s);
    assert.deepEqual(await outcomeOf(declined), [1, null]);
    assert.deepEqual(await outcomeOf(await inTerminal(address, '--max-events 10')), [0, 10]);
    assert.deepEqual(await outcomeOf(await inTerminal(address, '--max-events 9', 'y')), [0, 9]);
    assert.deepEqual(await outcomeOf(await inTerminal(address, '--max-events 8 --yes')), [0, 8]);
    assert.deepEqual(await outcomeOf(await inScript(address, '--max-events 7')), [0, 7]);
  }),
);
