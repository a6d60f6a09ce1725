import { invalidArgument, LIMITS } from '../../base/index.ts';
import { DEFAULT_GLOB, isSystemNamespace, literalGlob } from '../../event/index.ts';

/** A namespace, or a branch: all namespaces that start with a path that ends in a slash. */
export interface NamespaceChild {
  readonly path: string;
  readonly branch: boolean;
  events: number;
  namespaces: number;
  /** The branch has too many namespaces, so the counts are lower bounds. */
  truncated: boolean;
}

interface ChildrenRequest {
  /** The path of a branch, or empty for the root. */
  readonly prefix: string;
  /** The path of the previous page's last child, or empty. */
  readonly after: string;
  readonly limit: number;
}

interface Listed {
  readonly namespace: string;
  readonly count: number;
}

type ListNamespaces = (terms: {
  readonly glob: string;
  readonly after: string;
  readonly limit: number;
}) => AsyncIterable<readonly Listed[]>;

const LAST_CHARACTER = '\u{10ffff}';
/** Most levels are small, so the first listing is short. Each further one is longer by this factor. */
const LISTED = { first: 16, growth: 4 };
/** A page ends before the next child once it has counted as many names as this many full branches have. */
const FULL_BRANCHES = 4;

/**
 * One level of the namespace tree. A branch is contiguous in a sorted listing, so one pass is enough. It skips the rest
 * of a branch that has more than `countLimit` namespaces.
 */
export async function namespaceChildren(
  list: ListNamespaces,
  request: ChildrenRequest,
  countLimit: number = LIMITS.namespaceTreeScan,
): Promise<{ readonly children: readonly NamespaceChild[]; readonly hasMore: boolean }> {
  const { prefix, after, limit } = request;
  if (prefix !== '' && !prefix.endsWith('/')) throw invalidArgument('prefix: must end with a slash, as in /orders/');
  if (after !== '' && !after.startsWith(prefix)) throw invalidArgument('after: must start with the prefix');
  const children: NamespaceChild[] = [];
  let counted = 0;
  for (let start: string | undefined = after; start !== undefined;) {
    const names = namesBelow(list, { prefix, after: start, limit }, countLimit);
    start = undefined;
    for await (const { namespace, count } of names) {
      const branch = branchOf(namespace, prefix);
      const last = children.at(-1);
      counted++;
      if (last === undefined || last.path !== branch) {
        if (children.length === limit || counted > FULL_BRANCHES * LIMITS.namespaceTreeScan)
          return { children, hasMore: true };
        const path = branch ?? namespace;
        children.push({ path, branch: branch !== undefined, events: count, namespaces: 1, truncated: false });
        continue;
      }
      last.events += count;
      last.truncated = ++last.namespaces > countLimit;
      if (!last.truncated) continue;
      start = branch;
      break;
    }
  }
  return { children, hasMore: false };
}

/** The namespaces of the children after `request.after`. */
async function* namesBelow(list: ListNamespaces, request: ChildrenRequest, countLimit: number): AsyncGenerator<Listed> {
  const { prefix } = request;
  // Unlike `prefix**`, the default glob includes components that start with a dot.
  const glob = isSystemNamespace(prefix) ? `${literalGlob(prefix)}**` : DEFAULT_GLOB;
  const limitMax = Math.max(LISTED.first, countLimit, request.limit);
  for (let after = listingStart(request), limit = LISTED.first; ; limit = Math.min(limitMax, LISTED.growth * limit)) {
    let missing = limit;
    for await (const page of list({ glob, after, limit }))
      for (const row of page) {
        after = row.namespace;
        missing--;
        if (!after.startsWith(prefix)) {
          if (Buffer.compare(Buffer.from(after), Buffer.from(prefix)) > 0) return;
        } else if (branchOf(after, prefix) !== request.after) yield row;
      }
    if (missing > 0) return;
  }
}

/**
 * Returns the branch directly below `prefix` that contains the namespace, if any. A leading slash belongs to the first
 * component.
 */
function branchOf(namespace: string, prefix: string): string | undefined {
  const slash = namespace.indexOf('/', Math.max(1, prefix.length));
  return slash === -1 ? undefined : namespace.slice(0, slash + 1);
}

function listingStart({ prefix, after }: ChildrenRequest): string {
  if (after !== '') return branchOf(after, prefix) === after ? after + LAST_CHARACTER : after;
  // The prefix can itself be a namespace, so start just before it. A dot sorts directly before a slash.
  return prefix === '' ? '' : `${prefix.slice(0, -1)}.${LAST_CHARACTER}`;
}
