import { ignoreFailure } from '../../../base/index.ts';
import type { NamespaceFilter } from '../../../event/index.ts';
import { keyRangesOf } from '../keys/keys.ts';
import type { IndexTree } from '../tree/index-tree.ts';

/** This limit keeps a check short enough to run without time slices. */
const RANGES_MAX = 4;

/**
 * Returns true if no indexed event has a namespace that the filter can match. Returns false if one may have, or if
 * finding out would take long or wait for the disk.
 */
export function isAbsent(tree: IndexTree, namespaces: NamespaceFilter): boolean {
  const ranges = keyRangesOf(namespaces);
  if (ranges.length > RANGES_MAX) return false;
  for (const part of tree.parts) {
    const cursor = part.cursor();
    for (const { from, end } of ranges) {
      const key = cursor.seek(from);
      if (key instanceof Promise) {
        // The caller falls back to a query, which handles any fault in this block.
        key.catch(ignoreFailure);
        return false;
      }
      if (key !== undefined && key < end) return false;
    }
  }
  return true;
}
