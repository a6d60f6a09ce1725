import { Command } from 'commander';
import type { Repair } from '../../src/offline/index.ts';
import { addDirectoryOptions, Settings, selectedNodes } from '../io/options.ts';
import { indexingText, printResult, withLoggedProgress } from '../io/output.ts';
import { limitHeapOfTool } from '../server/heap.ts';
import {
  addFromOption,
  CONFIRMATION,
  catalogueLossText,
  commandText,
  fromOf,
  lossText,
  replacedText,
} from './loss-report.ts';

const HELP = `
Rebuilds corrupt or quarantined streams, the journal and the list of streams from their
readable parts, and reports which events are missing. Events keep their ids. Affected
streams get a new incarnation, and the corrupt files are kept.

A member of a larger cluster does not need this: it repairs itself from its peers.

Examples:
  $ flotilla repair -d /var/lib/flotilla
  $ flotilla repair -d /var/lib/flotilla ${CONFIRMATION}`;

export function repairCommand(): Command {
  const command = addFromOption(addDirectoryOptions(new Command('repair')))
    .description('repair a stopped single node, keeping every readable event')
    .option(CONFIRMATION, 'perform the repair; without this flag, only preview it')
    .option('--json', 'print a JSON object')
    .addHelpText('after', HELP);
  return command.action(async () => {
    const settings = new Settings(command);
    const [node, ...others] = await selectedNodes(settings);
    if (node === undefined || others.length > 0)
      return settings.fail('the directory contains several nodes; select one with -A');
    const options = { ...node, from: fromOf(settings), dryRun: !settings.flag('yes-lose-events') };
    const { repairNode } = await import('../../src/offline/index.ts');
    limitHeapOfTool();
    const repair = await withLoggedProgress('reading the logs', (setProgress) =>
      repairNode({ ...options, onIndexed: (share) => setProgress(indexingText(share)) }),
    );
    if (settings.flag('json'))
      return await printResult({ repaired: !options.dryRun && repair.found !== 'intact', ...repair });
    if (repair.found === 'intact') return await printResult(`${repair.directory} needs no repair.\n`);
    const next = options.dryRun
      ? `Nothing was changed. To continue, run:\n\n  ${commandText('repair', options)} ${CONFIRMATION}`
      : 'The repair is complete. Start the node, restart its clients, and resume any webhooks.';
    await printResult(`${findingsOf(repair)}${replacedText(repair.replacedDirectory)}\n${next}\n`);
  });
}

function findingsOf({ directory, found, streams, lostStreams, isCatalogueComplete }: Repair): string {
  if (found === 'interrupted') return `An earlier repair of ${directory} was interrupted.\n`;
  const lines = [
    ...streams.map(
      ({ stream, lastCounter, loss }) =>
        `  stream ${stream}: new incarnation, with events up to counter ${lastCounter}\n` +
        (lossText(loss, lastCounter) || '    no events are missing\n'),
    ),
    ...lostStreams.map((stream) => `  stream ${stream}: deleted, because none of its files were found\n`),
  ];
  const effects = lines.join('') || '  no stream is affected\n';
  return `Repair of ${directory}:\n\n${effects}${catalogueLossText(isCatalogueComplete)}`;
}
