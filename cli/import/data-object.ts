import type { Cell } from './csv-cells.ts';

/** A number is the position of a value. */
type Members = Map<string, Members | number>;
type Writer = (values: readonly Cell[]) => string;

/** Returns a function that builds a JSON object from one JSON text for each path. No path may continue another. */
export function objectWriter(paths: readonly (readonly string[])[]): Writer {
  const root: Members = new Map();
  for (const [position, path] of paths.entries()) {
    let members = root;
    for (const [depth, key] of path.entries()) {
      const value = members.getOrInsert(key, depth === path.length - 1 ? position : new Map());
      if (typeof value !== 'number') members = value;
    }
  }
  return writerOf(root);
}

function writerOf(value: Members | number): Writer {
  if (typeof value === 'number') return (values) => values[value] ?? 'null';
  const members = [...value].map(([key, inner]) => ({ name: JSON.stringify(key), write: writerOf(inner) }));
  return (values) => `{${members.map(({ name, write }) => `${name}:${write(values)}`).join()}}`;
}
