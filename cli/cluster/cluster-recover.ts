import { Command } from 'commander';
import type { SurvivingStream, Survivor } from '../../src/offline/index.ts';
import { erasuresIn, warnOfUnusedErasures } from '../data/erasure-file.ts';
import {
  addFromOption,
  CONFIRMATION,
  catalogueLossText,
  commandText,
  fromOf,
  lossText,
  replacedText,
} from '../data/loss-report.ts';
import { actorIdOf, dataDirOf, Settings } from '../io/options.ts';
import { indexingText, printResult, warn, withLoggedProgress } from '../io/output.ts';
import { limitHeapOfTool } from '../server/heap.ts';

/** `flotilla cluster recover`: recovers from a permanent loss of quorum. Runs offline on a data directory. */
export function recoverCommand(): Command {
  const command = addFromOption(new Command('recover'))
    .description('create a new cluster from the survivors after losing a majority')
    .option('-d, --data-dir <dir>', 'the data directory of the node to recover (default: .flotilla)')
    .option('-A, --actor-id <id>', 'actor id of the node to recover')
    .option('--erasures <file>', 'erase the events in this output of "flotilla erasures export"')
    .option(CONFIRMATION, 'perform the recovery; without this flag, only preview it')
    .option('--json', 'print a JSON object')
    .addHelpText(
      'after',
      `
Use this only if a majority is permanently lost. Acknowledged events that no survivor
has will be lost. Stop all remaining nodes first.

Each stream continues from its most up-to-date replica, including quarantined ones,
among the nodes in the data directory and in --from. Only the node named by -A changes.

Examples:
  $ flotilla cluster recover -d /var/lib/flotilla -A 3 --from /mnt/node4
  $ flotilla cluster recover -d /var/lib/flotilla -A 3 --from /mnt/node4 ${CONFIRMATION}`,
    );
  return command.action(async () => {
    const settings = new Settings(command);
    const actor = actorIdOf(settings) ?? settings.missing('actor-id', ': specify the node to recover');
    const options = { dataDir: dataDirOf(settings), actor, from: fromOf(settings), erasures: erasuresIn(settings) };
    const isConfirmed = settings.flag('yes-lose-events');
    const { inspectSurvivor, recoverSurvivor } = await import('../../src/offline/index.ts');
    const read = isConfirmed ? recoverSurvivor : inspectSurvivor;
    limitHeapOfTool();
    const survivor = await withLoggedProgress('reading the log', (setProgress) =>
      read({ ...options, onIndexed: (share) => setProgress(indexingText(share)) }),
    );
    warnOfUnusedErasures(survivor.unusedErasures);
    for (const warning of survivor.warnings ?? []) warn(warning);
    await printResult(
      settings.flag('json')
        ? { recovered: isConfirmed, ...survivor, streams: survivor.streams ?? null }
        : isConfirmed
          ? reportOf(survivor, options.dataDir, options.erasures !== undefined)
          : warningOf(survivor, commandText('cluster recover', options, settings.text('erasures'))),
    );
  });
}

/** Builds the preview and warnings that an operator must read before confirming a recovery. */
function warningOf(survivor: Survivor, command: string): string {
  const { actorId, directory, clusterId, streams, others } = survivor;
  if (streams === undefined)
    return `The recovery of ${directory} was interrupted. To finish it, run:\n\n  ${command} ${CONFIRMATION}\n`;
  return `Actor ${actorId} of cluster ${clusterId} (stopped, in ${directory}) can recover:

${streams.map(lineOf).join('\n')}
${lossOf(survivor)}
Recovery makes it the only member of a NEW cluster and permanently removes:

${others.map((other) => `  actor ${other.actorId}, ${other.address}`).join('\n')}

Before you continue:
- Events that were ACKNOWLEDGED and are not in these replicas are LOST. Add the data
  directory of every other survivor with --from.
- If a majority of the voters ${streams[0]?.voters.join(', ') ?? ''} can be restarted with their data,
  do not recover: start them instead.
- Removed members must NEVER be started again on their old data. The new cluster
  rejects them, but a majority of them would continue as the old cluster.
- Entries above the commit index may never have been acknowledged. Recovery keeps
  them and treats them as committed.
- New events continue after a gap in the counters. The id of a lost event is rejected
  (POSITION_MISMATCH), so a consumer that has read one must choose a new position.
- An erasure that these replicas missed is UNDONE, unless you pass the output of
  "flotilla erasures export" as --erasures.

Nothing was changed. To continue, run:

  ${command} ${CONFIRMATION}
`;
}

const ERASURES_APPLIED = `The events in the --erasures file are hidden, and the node purges them when it starts.
   Repeat any erasures that are newer than the file.`;
const ERASURES_MISSING = `Erasures that these replicas missed are undone. Repeat them, or apply an exported
   list: flotilla erasures apply --erasures FILE`;

function reportOf(survivor: Survivor, dataDir: string, hasErasures: boolean): string {
  const { actorId, directory, clusterId, streams = [] } = survivor;
  return `Actor ${actorId} in ${directory} is the only member of the new cluster ${clusterId}. It contains:

${streams.map(lineOf).join('\n')}
${lossOf(survivor)}${replacedText(survivor.replacedDirectory)}
What to do next:
1. Move away the data of all former members. They must never be started on it.
2. Start this node as before: flotilla -d ${dataDir} -A ${actorId} …
3. Start new nodes on empty directories, with this node as --peer-addr. They copy
   all events and vote once they have caught up; the former actor ids can be reused.
4. ${hasErasures ? ERASURES_APPLIED : ERASURES_MISSING}
5. Restart the applications, and resume any webhooks. Projections continue; rebuild one
   whose checkpoint is in Flotilla if its data may include lost events.

If this is a copy for staging, skip step 1: the original cluster keeps running on its data.
Start the copy with --no-webhooks; see docs/operations/staging.md.
`;
}

function lossOf({ lostStreams, isCatalogueComplete }: Survivor): string {
  if (lostStreams.length === 0) return catalogueLossText(isCatalogueComplete);
  return `${catalogueLossText(isCatalogueComplete)}
There is NO replica of these streams, so the new cluster omits them. If the data of
one of these members turns up later, "flotilla salvage" can still extract them.

${lostStreams.map(({ stream, actorIds }) => `  stream ${stream}: on actor ${actorIds.join(', ')}`).join('\n')}
`;
}

function lineOf({ stream, lastCounter, lastTerm, lastIndex, commitIndex, source, loss }: SurvivingStream): string {
  const events = lastCounter === 0 ? 'no events' : `events up to counter ${lastCounter}`;
  return (
    `  stream ${stream}: ${events}; last term ${lastTerm}, last index ${lastIndex}, known to be committed up to ` +
    `index ${commitIndex}\n    from ${source || 'no replica'}\n${lossText(loss, lastCounter)}`.trimEnd()
  );
}
