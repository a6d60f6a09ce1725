import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { FlotillaError, messageOf } from '../../base/index.js';
import { rethrowEnvironmentFailure, systemCodeOf } from '../disk/index.js';
import { FormatReader, lastIndexUpTo } from './format.js';
import { parseLogFile } from './log-format.js';

/** A table that LevelDB reads: what else lies in the directory, it deletes. */
export interface LiveTable {
  readonly path: string;
  readonly level: number;
  readonly bytes: number;
  /** The keys in it, as record indexes. */
  readonly first: number;
  readonly last: number;
}

/**
 * The tables of a database, as its manifest names them (LevelDB's doc/impl.md). Rejects with DATA_LOSS where `CURRENT`
 * or the manifest can't be made out: nothing is known to be sound in a database without a list of its tables.
 */
export async function liveTables(directory: string): Promise<LiveTable[]> {
  const tables = new Map<number, LiveTable>();
  try {
    const current = await readFile(join(directory, 'CURRENT'), 'latin1');
    if (!/^MANIFEST-\d+\n$/.test(current)) throw new RangeError('CURRENT does not name a manifest');
    const { records, fault } = parseLogFile(await readFile(join(directory, current.trimEnd())));
    if (fault?.kind === 'corrupt') throw new RangeError(`the manifest is corrupt at byte ${fault.offset}`);
    for (const edit of records) applyEdit(directory, tables, new FormatReader(edit));
  } catch (error) {
    rethrowEnvironmentFailure(error);
    const code = systemCodeOf(error) ?? '';
    if (!(error instanceof RangeError) && !UNREADABLE.includes(code)) throw error;
    throw new FlotillaError('DATA_LOSS', `${directory} can't be opened: ${messageOf(error)}`, { cause: error });
  }
  return [...tables.values()];
}

/** Codes for a file that is not there, or is no file, or stands on a part of the disk that can't be read. */
const UNREADABLE = ['ENOENT', 'EISDIR', 'EIO'];

/** Edits are fields behind numbers that say which (db/version_edit.cc). */
function applyEdit(directory: string, tables: Map<number, LiveTable>, edit: FormatReader): void {
  while (!edit.isAtEnd) {
    const field = edit.varint();
    switch (field) {
      case 1: // comparator
        edit.prefixed();
        break;
      case 2: // write-ahead log
      case 3: // next file
      case 4: // last sequence
      case 9: // write-ahead log before that
        edit.varint();
        break;
      case 5: // where the next compaction of a level begins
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
  const [level, number, bytes] = [edit.varint(), edit.varint(), edit.varint()];
  const [first, last] = [lastIndexUpTo(edit.prefixed()), lastIndexUpTo(edit.prefixed())];
  const path = join(directory, `${String(number).padStart(6, '0')}.ldb`);
  // One that moves to another level is deleted and new in the same edit, deleted first.
  tables.set(number, { path, level, bytes, first, last });
}
