import { invalidArgument, LIMITS } from '../../base/index.js';
import { DEFAULT_GLOB, isSystemNamespace, literalGlob } from '../../event/index.js';

/** A namespace, or a branch: all namespaces that start with a path that ends in a slash. */
export interface NamespaceChild {
  readonly path: string;
  readonly branch: boolean;
  events: number;
  namespaces: number;
  /** The scan limit was reached, so the counts are lower bounds. */
  truncated: boolean;
}

interface ChildrenRequest {
  /** The path of a branch, or empty for the root. */
  readonly prefix: string;
  /** The path of the previous page's last child, or empty. */
  readonly after: string;
  readonly limit: number;
}

type ListNamespaces = (terms: {
  readonly glob: string;
  readonly after: string;
}) => AsyncIterable<readonly { readonly namespace: string; readonly count: number }[]>;

const LAST_CHARACTER = '\u{10ffff}';

/** One level of the namespace tree. A branch is contiguous in a sorted listing, so one pass is enough. */
export async function namespaceChildren(
  list: ListNamespaces,
  request: ChildrenRequest,
  scanLimit: number = LIMITS.namespaceTreeScan,
): Promise<{ readonly children: readonly NamespaceChild[]; readonly hasMore: boolean }> {
  const { prefix, after, limit } = request;
  if (prefix !== '' && !prefix.endsWith('/')) throw invalidArgument('prefix: must end with a slash, as in /orders/');
  if (after !== '' && !after.startsWith(prefix)) throw invalidArgument('after: must start with the prefix');
  // Unlike `prefix**`, the default glob includes components that start with a dot.
  const glob = isSystemNamespace(prefix) ? `${literalGlob(prefix)}**` : DEFAULT_GLOB;
  const children: NamespaceChild[] = [];
  let scanned = 0;
  for await (const page of list({ glob, after: listingStart(request) })) {
    for (const { namespace, count } of page) {
      if (!namespace.startsWith(prefix)) {
        if (Buffer.compare(Buffer.from(namespace), Buffer.from(prefix)) < 0) continue;
        return { children, hasMore: false };
      }
      const branch = branchOf(namespace, prefix);
      if (branch === after) continue;
      const last = children.at(-1);
      const isOverLimit = ++scanned > scanLimit;
      if (last !== undefined && last.path === branch) {
        last.events += count;
        last.namespaces++;
        last.truncated = isOverLimit;
        if (isOverLimit) return { children, hasMore: true };
      } else {
        if (isOverLimit || children.length === limit) return { children, hasMore: true };
        const path = branch ?? namespace;
        children.push({ path, branch: branch !== undefined, events: count, namespaces: 1, truncated: false });
      }
    }
  }
  return { children, hasMore: false };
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
