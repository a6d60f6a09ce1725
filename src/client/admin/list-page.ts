import { invalidArgument } from '../../base/index.ts';
import type { RetryCallOptions } from '../connection/call-with-retry.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';
import { optionsCheck } from '../options/option-check.ts';

/**
 * Selects a page of a list. With either option, the list is in the byte order of the names. A page with fewer than
 * `limit` items is the last one.
 *
 * @example
 * const first = await client.groups({ limit: 50 });
 * const second = await client.groups({ limit: 50, after: first.at(-1)?.name });
 */
export interface PageOptions extends CallOptions {
  /** The page size. Default, or 0: no limit. */
  readonly limit?: number | undefined;
  /** Start after this name, which need not exist. */
  readonly after?: string | undefined;
}

const UINT32_MAX = 2 ** 32 - 1;

const checkPage = optionsCheck<PageOptions>({ limit: 'any', after: 'string', signal: 'signal' });

export async function listPage<Item>(
  options: PageOptions,
  ask: (page: { readonly limit: number; readonly after: string }, callOptions: RetryCallOptions) => Promise<Item[]>,
): Promise<Item[]> {
  const signal = signalOf(options, checkPage);
  const { limit = 0, after = '' } = options;
  if (!Number.isSafeInteger(limit) || limit < 0) throw invalidArgument('limit: must be a whole number, 0 or more');
  const page = { limit: Math.min(limit, UINT32_MAX), after };
  return await ask(page, { signal });
}
