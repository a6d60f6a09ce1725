import { Store, useStore } from './store.ts';

/** Routes are stored in the URL's fragment, so they work under any proxy prefix. */
export interface Route {
  readonly segments: readonly string[];
  readonly query: URLSearchParams;
}

export type QueryChanges = Readonly<Record<string, string | readonly string[] | undefined>>;

function parse(): Route {
  const [path = '', query = ''] = location.hash.slice(1).split(/\?(.*)/s);
  // Drop empty, `.` and `..` segments: they become part of API paths, in which a browser would resolve them.
  return {
    segments: path.split('/').filter((segment) => !/^\.{0,2}$/.test(segment)),
    query: new URLSearchParams(query),
  };
}

const route = new Store(parse());
addEventListener('hashchange', () => route.set(parse()));

export function useRoute(): Route {
  return useStore(route);
}

export function href(segments: readonly string[], changes: QueryChanges = {}, base?: URLSearchParams): string {
  const query = new URLSearchParams(base);
  for (const [name, values] of Object.entries(changes)) {
    query.delete(name);
    for (const value of [values].flat()) if (value) query.append(name, value);
  }
  const text = String(query).replaceAll('%2F', '/');
  return `#/${segments.join('/')}${text && `?${text}`}`;
}

/** The current route with some parameters replaced. An empty value removes a parameter. */
export function withQuery(changes: QueryChanges): string {
  return href(route.value.segments, changes, route.value.query);
}

export function navigate(target: string, { replace = false } = {}): void {
  if (replace) location.replace(target);
  else location.assign(target);
  route.set(parse());
}
