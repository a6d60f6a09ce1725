import { checkSelectingKeys, queryItemsFrom, requiredTextsFrom } from '../../event/index.ts';
import type { Schema } from './schema.ts';

const TEXTS = { type: 'array', items: { type: 'string' } } as const;
export const REQUIRED_TEXTS = { ...TEXTS, parse: requiredTextsFrom } as const;

export const TAGS = { ...REQUIRED_TEXTS, description: 'an event must have all of these tags' } as const;
export const SUBTREES = { ...REQUIRED_TEXTS, description: 'these namespaces and everything below them' } as const;
export const TEMPLATES = { ...REQUIRED_TEXTS, description: 'globs in which every component is literal or *' } as const;

/** The `checkTogether` of a filter or condition. */
export function checkSelecting(terms: object, field: string): void {
  checkSelectingKeys(terms, `${field}.`);
}

export const ANY_OF = {
  type: 'array',
  description: 'a query: an event must match one of these items',
  items: {
    type: 'object',
    properties: { globs: TEXTS, types: TEXTS, tags: TEXTS, subtrees: TEXTS, templates: TEXTS },
    examples: [{ tags: ['course:c1'] }],
  },
  parse: queryItemsFrom,
} as const satisfies Schema;
