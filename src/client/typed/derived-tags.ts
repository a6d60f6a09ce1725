import { excerpt } from '../../event/index.js';
import { warnOnce } from '../options/warnings.js';
import { traceTags } from './tag-trace.js';

/**
 * Returns false if a `tags` function neither mentions a name nor returns it for an event that has every property. A
 * function that it calls may still return the name on another branch.
 */
export function mayReturnName(derive: (event: never) => object, name: string): boolean {
  // A name after a single dot is a field that the function reads.
  if (
    String(derive)
      .replace(/(?<!\.)\.[\w$]+(?![\w$]|\s*=[^=])/g, '')
      .split(/[^\w$-]+/)
      .includes(name)
  )
    return true;
  return traceTags(derive)?.has(name) ?? true;
}

/** Whether a function's source lists every name that it can return. Returns false when in doubt. */
export function returnsLiteral(derive: (event: never) => object): boolean {
  const source = String(derive);
  // A spread, a computed key, or a quoted key that `mayReturnName` would split.
  if (/\.\.\.|[{,]\s*\[|[{,]\s*["'][\w$-]*[^\w$"'-]/.test(source)) return false;
  if (/^[^=]*=>\s*\(\s*\{.*\}\s*\)$/s.test(source)) return !/\}\s*\)\s*[[.]/.test(source);
  return /\breturn\s*\{.*\}$/s.test(source) && !/\breturn\b(?!\s*\{)|\}\s*[[.]/.test(source);
}

export function warnOfTag(name: string): void {
  warnOnce(
    'FLOTILLA_UNKNOWN_TAG',
    `tags: no definition derives the tag ${excerpt(name)}, so it may match nothing; is it misspelled?`,
  );
}
