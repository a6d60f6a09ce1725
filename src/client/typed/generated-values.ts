/** Recognizes a retry whose data differs only in defaults that the schema generates, such as an id or the time. */
import { setTimeout } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { isPlain } from '../options/plain-values.ts';

type Path = readonly string[];

/** After this time, a default that reads the clock has another value. */
const CLOCK_STEP_MS = 2;

/** `sent` is the caller's data with the schema's defaults, and `fillAgain` computes it once more. */
export async function differsOnlyInGenerated(
  { passed, sent, stored }: { readonly passed: unknown; readonly sent: unknown; readonly stored: unknown },
  fillAgain: () => unknown,
): Promise<boolean> {
  const paths = differingPaths(sent, stored);
  if (paths.some((path) => valueAt(passed, path) !== undefined)) return false;
  const allVary = (again: unknown): boolean =>
    paths.every((path) => !isDeepStrictEqual(valueAt(sent, path), valueAt(again, path)));
  if (allVary(fillAgain())) return true;
  await setTimeout(CLOCK_STEP_MS);
  return allVary(fillAgain());
}

function differingPaths(left: unknown, right: unknown, path: Path = []): Path[] {
  const areLists = Array.isArray(left) && Array.isArray(right) && left.length === right.length;
  if (!areLists && !(isPlain(left) && isPlain(right))) return isDeepStrictEqual(left, right) ? [] : [path];
  return [...new Set([...Object.keys(left), ...Object.keys(right)])].flatMap((key) =>
    differingPaths(valueAt(left, [key]), valueAt(right, [key]), [...path, key]),
  );
}

/** Stops at a value that is not a container, because the schema may compute the rest of the path from it. */
function valueAt(root: unknown, path: Path): unknown {
  return path.reduce((value, key) => (typeof value === 'object' && value ? Reflect.get(value, key) : value), root);
}
