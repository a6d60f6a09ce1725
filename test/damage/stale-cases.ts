import { cpSync, existsSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type Applied, changing, FOLDERS, KINDS, latest } from './cases.ts';
import { folderAt, type Place, segmentNamed } from './node-folder.ts';

/** Copies of a node's directory from before its last start. */
export interface StaleCopies {
  /** A copy from the previous run. Its open segment is still open. */
  readonly recent: string;
  /** An older copy. Its open segment has been sealed since. */
  readonly early: string;
  /** The Raft group of a stream that both copies have, and that has been deleted since. */
  readonly deletedGroup: string;
}

export interface StaleCase {
  readonly name: string;
  /** Set if only peers can detect the stale data. */
  readonly needsPeers?: true;
  apply(folder: string, copies: StaleCopies): Applied;
}

/** A path in the copy, and the path in the node's directory that it replaces. */
type Restore = readonly [from: string, to: string];
type Select = (folder: string, copy: string) => Restore | undefined;

const JOURNAL_MARKER = 'groups/journal.marker';

/** Files and directories with fixed names, each with its marker if it has one. */
const FIXED: Readonly<Record<string, readonly [path: string, marker?: string]>> = {
  journal: ['groups/journal', JOURNAL_MARKER],
  'journal marker': [JOURNAL_MARKER],
  'index folder': ['groups/1/index', 'groups/1/marker'],
  'cluster hard-state': ['groups/0/hard-state', 'groups/0/marker'],
  'cluster marker': ['groups/0/marker'],
  'cluster segments folder': ['groups/0/segments', 'groups/0/marker'],
  'cluster group folder': ['groups/0'],
  'journaled segments folder': ['groups/2/segments', 'groups/2/marker'],
  'journaled group folder': ['groups/2'],
};

function restore(folder: string, copy: string, restores: readonly Restore[]): Applied {
  if (restores.some(([from, to]) => !existsSync(join(copy, from)) || !existsSync(dirname(join(folder, to)))))
    return 'absent';
  return changing(folder, () => {
    for (const [from, to] of restores) {
      rmSync(join(folder, to), { recursive: true, force: true });
      cpSync(join(copy, from), join(folder, to), { recursive: true });
    }
  });
}

function casesOf(name: string, age: 'recent' | 'early', select: Select, marker?: string): StaleCase[] {
  const caseWith = (suffix: string, more: readonly Restore[]): StaleCase => ({
    name: `stale ${name}${suffix}`,
    apply: (folder, copies) => {
      const selected = select(folder, copies[age]);
      if (selected === undefined) return 'absent';
      const applied = restore(folder, copies[age], [selected]);
      if (applied === 'damaged') restore(folder, copies[age], more);
      return applied;
    },
  });
  return [caseWith('', []), ...(marker === undefined ? [] : [caseWith(' with its marker', [[marker, marker]])])];
}

function ageOf(place: Place): 'recent' | 'early' {
  return /SEALED|FIRST/.test(place) ? 'early' : 'recent';
}

/**
 * Resolves a location in the stale copy. A sealed segment never changes, so SEALED selects one that was open in the
 * copy.
 */
function resolve(folder: string, copy: string, place: Place): string | undefined {
  const wasOpen = segmentNamed(copy, 'OPEN');
  return place.includes('SEALED') ? wasOpen && place.replace('SEALED', wasOpen) : folderAt(folder, place);
}

function markerOf(place: Place, kind: string): string | undefined {
  return place.startsWith('groups/1') && !/^(marker|group)$/.test(kind) ? 'groups/1/marker' : undefined;
}

/** LevelDB and the index number their files, so an old file can either replace its successor or reappear next to it. */
function fileCases(kind: string, [place, pattern]: readonly [Place, RegExp]): StaleCase[] {
  const find = (folder: string, copy: string): Restore | undefined => {
    const under = resolve(folder, copy, place);
    if (under === undefined) return undefined;
    const [from, to] = [latest(join(copy, under), pattern), latest(join(folder, under), pattern)];
    return from === undefined ? undefined : [join(under, from), join(under, to ?? from)];
  };
  const findDeleted: Select = (folder, copy) => {
    const [from, to] = find(folder, copy) ?? [];
    return from === undefined || from === to ? undefined : [from, from];
  };
  const isNumbered = /MANIFEST|table|write-ahead log|index/.test(kind);
  return [
    ...casesOf(kind, ageOf(place), find, markerOf(place, kind)),
    ...(isNumbered ? casesOf(`${kind} under its old name`, ageOf(place), findDeleted, markerOf(place, kind)) : []),
  ];
}

function folderCases(kind: string, [place, name]: readonly [Place, string]): StaleCase[] {
  const find: Select = (folder, copy) => {
    const under = resolve(folder, copy, place);
    return under === undefined ? undefined : [join(under, name), join(under, name)];
  };
  return casesOf(`${kind} folder`, ageOf(place), find, markerOf(place, kind));
}

function deletedStreamCase(name: string, suffixes: readonly string[]): StaleCase {
  return {
    name: `stale ${name} of a deleted stream`,
    apply: (folder, { recent, deletedGroup }) => {
      const paths = suffixes.map((suffix) => `groups/${deletedGroup}${suffix}`);
      return restore(folder, recent, paths.map(inPlace));
    },
  };
}

function inPlace(path: string): Restore {
  return [path, path];
}

export const STALE_CASES: readonly StaleCase[] = [
  ...Object.entries(FIXED).flatMap(([name, [path, marker]]) => casesOf(name, 'recent', () => inPlace(path), marker)),
  ...Object.entries(KINDS).flatMap(([kind, place]) => fileCases(kind, place)),
  ...Object.entries(FOLDERS).flatMap(([kind, place]) => folderCases(kind, place)),
  deletedStreamCase('replica', ['']),
  deletedStreamCase('held note', ['.held']),
  deletedStreamCase('replica and held note', ['', '.held']),
  {
    name: 'stale node folder',
    needsPeers: true,
    apply: (folder, { recent }) => restore(folder, recent, [inPlace('')]),
  },
];
