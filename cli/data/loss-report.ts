import type { Command } from 'commander';
import type { StoppedNodeAddress, StreamLoss } from '../../src/offline/index.ts';
import { collect } from '../command-word.ts';
import type { Settings } from '../io/options.ts';

/** Without this flag, a repair or recovery is only previewed. */
export const CONFIRMATION = '--yes-lose-events';

export function addFromOption(command: Command): Command {
  return command.option('--from <dir>', 'also search this data directory or quarantined folder; repeatable', collect);
}

export function fromOf(settings: Settings): readonly string[] {
  const paths = settings.list('from') ?? [];
  return paths.includes('') ? settings.reject('from', 'it is empty') : paths;
}

/** A command line that can be pasted into a shell. */
export function commandText(
  words: string,
  { dataDir, actor, from }: StoppedNodeAddress & { readonly from: readonly string[] },
  erasures?: string,
): string {
  const quoted = (path: string): string => (/^[\w./@-]+$/.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`);
  const flags = from.map((path) => ` --from ${quoted(path)}`);
  if (erasures !== undefined) flags.push(` --erasures ${quoted(erasures)}`);
  return `flotilla ${words} -d ${quoted(dataDir)} -A ${actor}${flags.join('')}`;
}

/** One indented line for each kind of loss. Empty if nothing is lost. */
export function lossText(loss: StreamLoss, last: number): string {
  const { missing, lostIdempotencyKeys: keys = [], isEndKnown, unreadableEntries, isStateLost } = loss;
  const lines = [
    missing.length > 0 && `missing event ids, by counter: ${rangesText(missing)}`,
    keys.length > 0 && `lost idempotency keys, by counter: ${rangesText(keys)}; a retry appends these events again`,
    !isEndKnown && `the end of the log is unknown: any events after counter ${last} are missing`,
    unreadableEntries > 0 &&
      `unreadable log entries: ${unreadableEntries}; check the settings, consumer groups and named producers`,
    isStateLost && 'older settings, schemas, channels, consumer groups and webhooks are lost',
    (unreadableEntries > 0 || isStateLost) && 'idempotency keys in the unreadable data may be lost too',
  ];
  return lines.map((line) => (line === false ? '' : `    ${line}\n`)).join('');
}

function rangesText(ranges: StreamLoss['missing']): string {
  return ranges
    .map(({ firstCounter: first, lastCounter: last }) => (first === last ? first : `${first}-${last}`))
    .join(', ');
}

export function catalogueLossText(isComplete: boolean): string {
  if (isComplete) return '';
  return `
Changes to the cluster's metadata may be lost. Review the streams, users and API keys:
a deleted one may be back. A stream whose name is lost is called recovered-GROUP.
`;
}

export function replacedText(directory: string | undefined): string {
  return directory === undefined
    ? ''
    : `\nThe replaced files are in ${directory}. Delete them when you are satisfied.\n`;
}
