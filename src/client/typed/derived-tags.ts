import { invalidArgument } from '../../base/index.ts';
import { excerpt } from '../../event/index.ts';
import { traceTags } from './tag-trace.ts';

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

/** Whether the source has `name: undefined`, which declares a tag that is added by hand. */
export function onlyDeclares(derive: unknown, name: string): boolean {
  return /^(undefined|void0)[,}]/.test(sourceAfterKey(derive, name) ?? '');
}

/** Whether a function gives a name a value for some event. Returns false when in doubt. */
export function givesValue(derive: (event: never) => object, name: string): boolean {
  const isNamed = traceTags(derive)?.has(name) ?? sourceAfterKey(derive, name) !== undefined;
  return isNamed && !onlyDeclares(derive, name);
}

/** Skips the parameter list, in which a key with a colon is destructured. */
function sourceAfterKey(derive: unknown, name: string): string | undefined {
  const body = String(derive).replace(/^.*?(=>|\)\s*(?=\{))|[\s"']/gs, '');
  return body.split(`{${name}:`)[1] ?? body.split(`,${name}:`)[1];
}

export function unknownTag(name: string, field: string): Error {
  return invalidArgument(
    `${field}: no definition derives the tag ${excerpt(name)}; correct the name, or if the tag is added by hand, ` +
      `declare it with tags: () => ({ ${name}: undefined })`,
  );
}
