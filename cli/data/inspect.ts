import { Command } from 'commander';
import type { InspectedGroup, InspectedNode, InspectedSegment } from '../../src/offline/index.ts';
import { addDirectoryOptions, Settings, selectedNodes } from '../io/options.ts';
import { alignedLines, printResult, sizeText, withProgress } from '../io/output.ts';

/** `flotilla inspect`: shows a stopped node's on-disk state. */
export function inspectCommand(): Command {
  const command = addDirectoryOptions(new Command('inspect').description("show a stopped node's on-disk state"))
    .option('--json', 'print a JSON array')
    .addHelpText(
      'after',
      `
Reads metadata and open segments without changing them. To check all data, use
"flotilla verify". Sizes are file sizes. A checkpoint is the stream's state just
before a segment, at the index and term shown. There is no checkpoint before
record 1, or at a position not yet known to be committed. Most older segments
have none if the state is large.

Examples:
  $ flotilla inspect
  $ flotilla inspect -d /var/lib/flotilla -A 3 --json`,
    );
  return command.action(async () => {
    const settings = new Settings(command);
    const { inspectNode } = await import('../../src/offline/index.ts');
    const nodes: InspectedNode[] = [];
    for (const node of await selectedNodes(settings))
      nodes.push(await withProgress('reading the log', () => inspectNode(node)));
    await printResult(settings.flag('json') ? nodes : nodes.map(textOf).join('\n'));
  });
}

function textOf({ path, actor, identity, groups, bytes }: InspectedNode): string {
  const who =
    typeof identity === 'string'
      ? `identity: ${identity}`
      : `instance ${identity.instance}, started ${identity.bootCounter} times, ${clusterText(identity.clusterId)}`;
  return `Actor ${actor} in ${path}, ${sizeText(bytes)}\n  ${who}\n${groups.map(groupText).join('')}`;
}

function clusterText(clusterId: string | undefined): string {
  return clusterId === undefined ? 'not yet in a cluster' : `cluster ${clusterId}`;
}

function groupText(inspected: InspectedGroup): string {
  const { group, stream, incarnation, hardState, marker, membership, segments, journaledThrough } = inspected;
  const journal = journaledThrough === undefined ? '' : `\n    journal     through record ${journaledThrough}`;
  const state = typeof hardState === 'string' ? hardState : `term ${hardState.term}, vote ${hardState.vote ?? 'none'}`;
  const mark =
    typeof marker === 'string'
      ? marker
      : `record ${marker.index} of term ${marker.term}, committed through ${marker.commitIndex}, log begins after ` +
        `${marker.beginIndex}`;
  const members =
    membership === undefined
      ? 'unknown'
      : membership.members
          .map(({ actor }) => `${actor}${membership.voters.includes(actor) ? '' : ' (learner)'}`)
          .join(', ');
  const rows = [['SEGMENT', 'STATE', 'RECORDS', 'COUNTERS', 'TERMS', 'SIZE', 'CHECKPOINT'], ...segments.map(rowOf)];
  return `
  group ${group}${stream === undefined ? '' : `, stream ${stream}`}, incarnation ${incarnation ?? 'unknown'}
    hard state  ${state}
    marker      ${mark}${journal}
    members     ${members}
${alignedLines(rows)
  .map((line) => `    ${line}\n`)
  .join('')}`;
}

function rowOf({ sequence, state, why, records, counters, terms, bytes, checkpoint }: InspectedSegment): string[] {
  const words = why === undefined ? state : `${state}: ${why}`;
  return [
    String(sequence),
    words,
    range(records),
    range(counters),
    range(terms),
    sizeText(bytes),
    checkpointText(checkpoint),
  ];
}

function checkpointText(found: InspectedSegment['checkpoint']): string {
  if (found === undefined) return '-';
  const { index, term, sound, why } = found;
  return `after ${index} of term ${term}, ${sound ? 'intact' : `corrupt: ${why}`}`;
}

function range(found: { readonly from: number; readonly to: number } | undefined): string {
  if (found === undefined) return '-';
  return found.from === found.to ? String(found.from) : `${found.from}-${found.to}`;
}
