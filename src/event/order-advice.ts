import { globsOfPatterns, type NamespacePatterns } from './namespace-patterns.ts';
import type { OrderRule } from './ordering.ts';

/** Describes the first valid ordering rule that would leave events of a filter unordered, and gives the right form. */
export function orderProblemOf(rules: readonly OrderRule[], filter: NamespacePatterns): string | undefined {
  const globs = globsOfPatterns(filter);
  const applies = ({ namespace }: OrderRule, glob: string): boolean =>
    namespace === undefined || mayLieBelow(glob, namespace, filter.ignoreCase);
  // A spare key is harmless if every pattern has a key. It may be meant for namespaces that the filter gets later.
  const patterns = [...filter.globs, ...filter.templates, ...filter.subtrees.map((root) => `${root}/**`)];
  const isKeyed = patterns.every((glob) => rules.some((rule) => applies(rule, glob)));
  for (const rule of rules) {
    const problem = literalRuleProblemOf(rule);
    if (problem !== undefined) return problem;
    if (!isKeyed && !globs.some((glob) => applies(rule, glob)))
      return (
        `${textOf(rule)} matches no namespace of the filter; use a template with its leading slash, as in ` +
        "'/orders/{id}', or a tag prefix, as in { tag: 'order:' }; to order by a field of the data, append it as a tag"
      );
  }
  return undefined;
}

/** Describes a valid rule whose wildcard or parameter would match only itself. */
export function literalRuleProblemOf(rule: OrderRule): string | undefined {
  const { namespace = '', tag } = rule;
  const taken = `${textOf(rule)} is taken literally`;
  if (tag !== undefined && /[*{}<>]|::\w+$/.test(tag))
    return `${taken}; write a tag as a plain prefix, without wildcards, as in { tag: 'order:' }`;
  if (/\/(?::\w+|<\w+>|\$\w+)(?:\/|$)/.test(namespace.slice(1)))
    return `${taken}; write a parameter in braces, as in '/orders/{id}'`;
  return undefined;
}

function textOf(rule: OrderRule): string {
  return JSON.stringify(rule.tag === undefined ? rule.namespace : rule);
}

/** False only if no match of the glob is in or below a namespace of the template. */
export function mayLieBelow(glob: string, template: string, ignoreCase: boolean): boolean {
  const [parts = [], wanted = []] = [glob, template].map((text) => (ignoreCase ? text.toLowerCase() : text).split('/'));
  for (const [at, component] of wanted.entries()) {
    const part = parts[at];
    if (part === undefined) return false;
    if (/\*\*|[{(!]/.test(part)) return true;
    if (part !== component && !/[*?[\\]/.test(part) && (part === '' || !component.startsWith('{'))) return false;
  }
  return true;
}
