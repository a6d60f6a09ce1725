import { statSync } from 'node:fs';
import { invalidArgument, LIMITS } from '../../src/base/index.ts';
import type { ExportedErasure } from '../../src/offline/index.ts';
import type { Settings } from '../io/options.ts';
import { warn } from '../io/output.ts';
import { readTextFile } from '../io/text-file.ts';

/** Reads the file that `--erasures` names. */
export function erasuresIn(settings: Settings): ExportedErasure[] | undefined {
  const erasures = settings.parsed('erasures', (path) =>
    linesOf(path).flatMap((line, at) => {
      const erasure = line.trim() === '' ? [] : erasureOf(line);
      if (erasure !== undefined) return erasure;
      throw invalidArgument(`erasures: line ${at + 1} was not written by "flotilla erasures export"`);
    }),
  );
  if (erasures?.every(({ ranges }) => ranges.length === 0))
    warn('the --erasures file lists no events; check that it was exported from the right stream, after the erasure');
  // If an erasure found the first event, none had expired.
  if (erasures?.some(({ ranges, expiredThrough }) => expiredThrough === undefined && (ranges[0]?.[0] ?? 1) > 1))
    warn(
      'the --erasures file has lines from 0.3.0, which do not record whether events had expired before the erasure. ' +
        'Such events are not listed, so repeat your erasures if the stream had retention limits',
    );
  return erasures;
}

export function warnOfUnusedErasures(count = 0): void {
  if (count === 0) return;
  warn(
    `ignored ${count} ${count === 1 ? 'line' : 'lines'} of the --erasures file for other streams. If a release ` +
      'before 0.4.0 restored, recovered or exported this stream, its erased events may be back: erase them again',
  );
}

/** Returns the erasures in a file that an export is about to replace. */
export function earlierExport(path: string): ExportedErasure[] {
  if (statSync(path, { throwIfNoEntry: false })?.isFile() !== true) return [];
  return linesOf(path)
    .flatMap((line) => erasureOf(line) ?? [])
    .filter(({ ranges, expiredThrough = 0 }) => ranges.length > 0 || expiredThrough > 0);
}

function linesOf(path: string): string[] {
  return readTextFile(path, LIMITS.snapshotBytes).split('\n');
}

function erasureOf(line: string): ExportedErasure | undefined {
  try {
    const { incarnation, ranges, ancestors, expiredThrough } = JSON.parse(line);
    if (typeof incarnation !== 'string' || !Array.isArray(ranges) || !ranges.every(isRange)) return undefined;
    if (!Number.isSafeInteger(expiredThrough ?? 0) || expiredThrough < 0) return undefined;
    const erasure = { incarnation, ranges, ...(typeof expiredThrough === 'number' && { expiredThrough }) };
    if (ancestors === undefined) return erasure;
    return Array.isArray(ancestors) && ancestors.every(isAncestor) ? { ...erasure, ancestors } : undefined;
  } catch {
    return undefined;
  }
}

function isRange(range: unknown): boolean {
  return (
    Array.isArray(range) &&
    range.length === 2 &&
    range.every(Number.isSafeInteger) &&
    range[0] >= 1 &&
    range[0] <= range[1]
  );
}

function isAncestor({ incarnation, lastCounter }: Record<string, unknown>): boolean {
  return typeof incarnation === 'string' && Number.isSafeInteger(lastCounter) && Number(lastCounter) >= 0;
}
