import { globListsOf, isLiteralGlob, literalGlob, type NamespaceFilter } from '../../event/index.ts';

/** The edge of any one component. */
const ONE = '*';
/** The edge of any number of components. Its children are keyed by the namespace's last component. */
const MANY = '**';
/** A lookup follows two edges per level, so the depth limits its cost. */
const DEPTH_MAX = 8;

class TrieNode<Value> {
  readonly children = new Map<string, TrieNode<Value>>();
  readonly values = new Set<Value>();
}

/**
 * Finds the filters that may match a namespace, without visiting the others. It never misses one, but ignores case,
 * exclusions and partial wildcards, so the caller must test each candidate.
 */
export class FilterTrie<Value> {
  private readonly root = new TrieNode<Value>();

  /** Returns a function that removes the value again. */
  add(filter: NamespaceFilter, value: Value): () => void {
    const paths = pathsOf(filter);
    for (const path of paths) {
      let node = this.root;
      for (const edge of path) node = node.children.getOrInsertComputed(edge, () => new TrieNode());
      node.values.add(value);
    }
    return () => {
      for (const path of paths) remove(this.root, path, value);
    };
  }

  /** Adds the sets that hold a namespace's candidates to `found`. */
  collect(namespace: string, found: Set<ReadonlySet<Value>>): void {
    collect(this.root, namespace.toLowerCase().split('/'), 0, found);
  }
}

function collect<Value>(
  node: TrieNode<Value> | undefined,
  components: readonly string[],
  depth: number,
  found: Set<ReadonlySet<Value>>,
): void {
  if (node === undefined) return;
  const many = node.children.get(MANY);
  if (many !== undefined) {
    if (many.values.size > 0) found.add(many.values);
    const ending = many.children.get(components.at(-1) ?? '');
    if (ending !== undefined) found.add(ending.values);
  }
  const component = components[depth];
  if (component === undefined) {
    if (node.values.size > 0) found.add(node.values);
    return;
  }
  if (component !== ONE && component !== MANY) collect(node.children.get(component), components, depth + 1, found);
  collect(node.children.get(ONE), components, depth + 1, found);
}

function remove<Value>(node: TrieNode<Value>, [edge, ...rest]: readonly string[], value: Value): void {
  if (edge === undefined) {
    node.values.delete(value);
    return;
  }
  const child = node.children.get(edge);
  if (child === undefined) return;
  remove(child, rest, value);
  if (child.values.size + child.children.size === 0) node.children.delete(edge);
}

/** Each of a filter's lists of globs covers it, so this takes the one whose widest glob has the most literals. */
function pathsOf(filter: NamespaceFilter): string[][] {
  const lists = filter.names === undefined ? globListsOf(filter) : [filter.names.map(literalGlob)];
  const literalsIn = (path: readonly string[]): number =>
    path.filter((edge) => edge !== '' && edge !== ONE && edge !== MANY).length;
  const rated = lists.map((globs) => {
    const paths = globs.map(pathOf);
    return { paths, literals: paths.reduce((least, path) => Math.min(least, literalsIn(path)), DEPTH_MAX) };
  });
  return rated.sort((left, right) => right.literals - left.literals)[0]?.paths ?? [[MANY]];
}

function pathOf(glob: string): string[] {
  const components = glob.toLowerCase().split('/');
  const path: string[] = [];
  for (const component of components) {
    // A character class may contain a slash, so the later components have no known position.
    if (component.includes('[')) return [...path, MANY];
    if (component === MANY || path.length === DEPTH_MAX) {
      const last = components.at(-1) ?? '';
      return isLiteralGlob(last) && !last.includes(']') ? [...path, MANY, last] : [...path, MANY];
    }
    path.push(isLiteralGlob(component) ? component : ONE);
  }
  return path;
}
