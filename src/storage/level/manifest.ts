import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { FlotillaError, messageOf } from '../../base/index.ts';
import { logSizesIn, rethrowEnvironmentFailure, systemCodeOf } from '../disk/index.ts';
import { FormatReader, lastIndexUpTo } from './format.ts';
import { parseLogFile } from './log-format.ts';

/** A table that the manifest lists. LevelDB deletes all other tables in the directory. */
export interface LiveTable {
  readonly path: string;
  readonly level: number;
  readonly bytes: number;
  /** The table's key range, as record indexes. */
  readonly first: number;
  readonly last: number;
}

/**
 * Returns the tables listed in a database's manifest (see LevelDB's doc/impl.md). Rejects with DATA_LOSS if `CURRENT`
 * or the manifest is unreadable, because no data can be trusted without that list.
 */
export async function liveTables(directory: string): Promise<LiveTable[]> {
  return [...(await readManifest(directory)).tables.values()];
}

/** See `Disk.countDatabaseWrites`. The manifest does not count the entries of a write-ahead log. */
export async function countLevelWrites(directory: string): Promise<number | undefined> {
  if ((await logSizesIn(directory)).some((bytes) => bytes > 0)) return undefined;
  return (await readManifest(directory)).lastSequence;
}

interface Manifest {
  readonly tables: Map<number, LiveTable>;
  /** LevelDB numbers its puts and deletions consecutively, from 1. */
  lastSequence: number;
}

async function readManifest(directory: string): Promise<Manifest> {
  const manifest: Manifest = { tables: new Map(), lastSequence: 0 };
  try {
    const current = await readFile(join(directory, 'CURRENT'), 'latin1');
    if (!/^MANIFEST-\d+\n$/.test(current)) throw new RangeError('CURRENT does not name a manifest');
    const { records, fault } = parseLogFile(await readFile(join(directory, current.trimEnd())));
    if (fault?.kind === 'corrupt') throw new RangeError(`the manifest is corrupt at byte ${fault.offset}`);
    for (const edit of records) applyEdit(directory, manifest, new FormatReader(edit));
  } catch (error) {
    rethrowEnvironmentFailure(error);
    const code = systemCodeOf(error) ?? '';
    if (!(error instanceof RangeError) && !UNREADABLE.includes(code)) throw error;
    throw new FlotillaError('DATA_LOSS', `${directory} can't be opened: ${messageOf(error)}`, { cause: error });
  }
  return manifest;
}

/** Error codes for a file that is missing, is a directory or is on an unreadable sector. */
const UNREADABLE = ['ENOENT', 'EISDIR', 'EIO'];

/** An edit is a sequence of tagged fields (see LevelDB's db/version_edit.cc). */
function applyEdit(directory: string, manifest: Manifest, edit: FormatReader): void {
  const { tables } = manifest;
  while (!edit.isAtEnd) {
    const field = edit.varint();
    switch (field) {
      case 1: // comparator
        edit.prefixed();
        break;
      case 2: // write-ahead log
      case 3: // next file
      case 9: // previous write-ahead log
        edit.varint();
        break;
      case 4:
        manifest.lastSequence = edit.varint();
        break;
      case 5: // compaction pointer of a level
        edit.varint();
        edit.prefixed();
        break;
      case 6: // deleted table of a level
        edit.varint();
        tables.delete(edit.varint());
        break;
      case 7:
        addTable(directory, tables, edit);
        break;
      default:
        throw new RangeError(`an edit has an unknown field ${field}`);
    }
  }
}

function addTable(directory: string, tables: Map<number, LiveTable>, edit: FormatReader): void {
  const level = edit.varint();
  const number = edit.varint();
  const bytes = edit.varint();
  const first = lastIndexUpTo(edit.prefixed());
  const last = lastIndexUpTo(edit.prefixed());
  const path = join(directory, `${String(number).padStart(6, '0')}.ldb`);
  // A table that moves to another level is deleted and then added again in the same edit.
  tables.set(number, { path, level, bytes, first, last });
}
