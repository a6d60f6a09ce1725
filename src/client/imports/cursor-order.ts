import { type FlotillaError, invalidArgument } from '../../base/index.ts';
import { rowName } from './rows.ts';

/** Detects a numeric cursor that moves backwards, from which a later run would repeat or skip rows. */
export class CursorOrder {
  /** Undefined after any cursor that is not numeric, because an opaque token can consist of digits by chance. */
  private last: number | bigint | undefined;

  constructor(stored: unknown) {
    this.last = stored === undefined ? Number.NEGATIVE_INFINITY : numberOf(stored);
  }

  /** Returns an error if the cursor is lower than the previous one. */
  advance(cursor: unknown): FlotillaError | undefined {
    const { last } = this;
    if (last === undefined) return undefined;
    this.last = numberOf(cursor);
    if (this.last === undefined || this.last >= last) return undefined;
    return invalidArgument(
      `source: ${rowName(JSON.stringify(cursor))} follows cursor ${last}, so rows could be repeated or skipped; ` +
        'sort and compare the cursors as numbers, and check any stored rows with verifyImport(). ' +
        'If this order is intended, use an object such as { id } as the cursor',
    );
  }
}

/** Database drivers return a 64-bit id as a string. */
function numberOf(cursor: unknown): number | bigint | undefined {
  if (typeof cursor === 'number') return cursor;
  return typeof cursor === 'string' && /^\d+$/.test(cursor) ? BigInt(cursor) : undefined;
}
