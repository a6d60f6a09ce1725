import { Command } from 'commander';
import { groupId } from '../../src/base/index.ts';
import { addDirectoryOptions, Settings, selectedNodes, streamOf } from '../io/options.ts';
import { printResult } from '../io/output.ts';

const HELP = `
Quarantines one replica, so that the node fetches the stream from its leader at the next
start. Use it if doctor or verify reports events that a purge has lost.

The leader's replica must be intact, so drain every affected node first. Resync one node
at a time, and wait until "flotilla cluster status" no longer lists its replica.

Example:
  $ flotilla resync -d /var/lib/flotilla -A 2 --stream orders`;

export function resyncCommand(): Command {
  const command = addDirectoryOptions(new Command('resync'))
    .description("replace a stopped node's replica of a stream from its peers")
    .option('--stream <name>', 'stream whose replica to replace')
    .option('--raft-group <number>', 'select the replica by its directory in groups/')
    .addHelpText('after', HELP);
  return command.action(async () => {
    const settings = new Settings(command);
    const group = settings.integer('raft-group', 1, Number.MAX_SAFE_INTEGER);
    if (settings.isFlagGiven('stream') === (group !== undefined))
      return settings.fail('specify either --stream or --raft-group');
    const stream = group === undefined ? streamOf(settings) : groupId(group);
    const [node, ...others] = await selectedNodes(settings);
    if (node === undefined || others.length > 0)
      return settings.fail('the directory contains several nodes; select one with -A');
    const { resyncReplica } = await import('../../src/offline/index.ts');
    const path = await resyncReplica({ ...node, stream });
    await printResult(`Moved the replica to ${path}. Start the node to fetch it again.\n`);
  });
}
