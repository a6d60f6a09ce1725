import createClient from 'openapi-fetch';
import type { paths } from '../gen/openapi.js';
import { loadItem, saveItem } from '../state/storage.ts';
import { Store } from '../state/store.ts';
import { ApiError, type Problem } from './error.ts';
import { addNotice, clearNotices, warningsIn } from './notices.ts';

/** The URL that /v1 is relative to, including any proxy prefix. */
export const BASE_URL = new URL('.', location.href).href.slice(0, -1);

/** The session's token. Passwords and API keys are never stored. */
export const token = new Store(loadItem('sessionStorage', 'token'));
token.subscribe(() => saveItem('sessionStorage', 'token', token.value));

export const sessionExpired = new Store(false);
export const connected = new Store(true);

async function send(request: Request): Promise<Response> {
  const sentToken = token.value;
  if (sentToken !== undefined) request.headers.set('Authorization', `Bearer ${sentToken}`);
  if (request.method !== 'GET') clearNotices();
  const response = await fetch(request).catch(() => undefined);
  const problem: Problem = response?.ok === false ? await response.json().catch(() => ({})) : {};
  if (request.signal.aborted && request.signal.reason?.name !== 'TimeoutError') throw request.signal.reason;
  // A 5xx response without an error code comes from a proxy.
  if (response === undefined || (response.status >= 500 && problem.code === undefined)) {
    connected.set(false);
    const outcome = request.method === 'GET' ? '' : ' The request may or may not have taken effect.';
    throw new ApiError(0, { detail: `The node did not respond.${outcome}` });
  }
  connected.set(true);
  for (const warning of warningsIn(response.headers)) addNotice('warning', warning);
  if (response.ok) return response;
  if (response.status === 401 && sentToken !== undefined && sentToken === token.value) {
    sessionExpired.set(true);
    token.set(undefined);
  }
  throw new ApiError(response.status, problem);
}

/** The /v1 API, typed by its OpenAPI document. Failures reject with {@link ApiError}. */
export const api = createClient<paths, 'application/json'>({ baseUrl: BASE_URL, fetch: send });

export async function dataOf<Data>(call: Promise<{ readonly data?: Data }>): Promise<NonNullable<Data>> {
  const { data } = await call;
  if (data === undefined || data === null) throw new ApiError(0, { detail: 'The response was empty.' });
  return data;
}

const PAGE_SIZE = 1000;

/** Loads every page of a list that is sorted by name. The server limits the length of all such lists. */
export async function listAll<Item extends { readonly name: string }>(
  loadPage: (query: { limit: number; after?: string }) => Promise<readonly Item[]>,
): Promise<Item[]> {
  const items: Item[] = [];
  for (;;) {
    const page = await loadPage({ limit: PAGE_SIZE, after: items.at(-1)?.name });
    items.push(...page);
    if (page.length < PAGE_SIZE) return items;
  }
}
