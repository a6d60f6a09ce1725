import { join } from 'node:path';
import type { Disk } from '../disk/index.ts';

/**
 * The steps that remain after a restore or recovery. Each is a text file in `after-restore`, so an operator can
 * confirm or dismiss a step by deleting its file.
 */
export interface RestoreNotes {
  /** The number of nodes that the cluster should reach. */
  readonly nodes?: string;
  /** The time of the restored accounts. */
  readonly accounts?: string;
  /** Empty. */
  readonly backup?: string;
  /** Empty. */
  readonly projections?: string;
  /** After a recovery, the URL of the folder with the old cluster's continuous backup. */
  readonly history?: string;
}

const FOLDER = 'after-restore';
const STEPS = [
  'nodes',
  'accounts',
  'backup',
  'projections',
  'history',
] as const satisfies readonly (keyof RestoreNotes)[];

interface Folder {
  readonly path: string;
  readonly disk: Disk;
}

export function restoreNotePath(nodePath: string, step: keyof RestoreNotes): string {
  return join(nodePath, FOLDER, step);
}

export async function writeRestoreNotes({ path, disk }: Folder, notes: RestoreNotes): Promise<void> {
  await disk.remove(join(path, FOLDER));
  await disk.makeDirectory(join(path, FOLDER));
  for (const step of STEPS)
    if (notes[step] !== undefined) await disk.writeFile(restoreNotePath(path, step), Buffer.from(`${notes[step]}\n`));
  await disk.syncDirectory(join(path, FOLDER));
}

export async function readRestoreNotes({ path, disk }: Folder): Promise<RestoreNotes> {
  const notes: Partial<Record<keyof RestoreNotes, string>> = {};
  for (const step of STEPS) {
    const content = await disk.readFile(restoreNotePath(path, step));
    if (content !== undefined) notes[step] = Buffer.from(content).toString().trim();
  }
  return notes;
}
