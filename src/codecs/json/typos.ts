import { distance } from 'fastest-levenshtein';

/** Whether a word is a name, or that name with a slip. Longer names allow more edits. */
export function isTypo(typed: string, name: string): boolean {
  if (Math.abs(typed.length - name.length) > 2) return false;
  const edits = distance(typed, name);
  if (edits <= (name.length < 4 ? 0 : name.length < 8 ? 1 : 2)) return true;
  return edits === 2 && [...typed].sort().join() === [...name].sort().join();
}
