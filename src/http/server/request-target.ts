import type { IncomingHttpHeaders } from 'node:http';
import { decodeHeader, decodePercent } from '../../codecs/index.ts';
import type { Request } from '../routes/route.ts';
import { forwardedPrefix } from './headers.ts';

/** Splits a URL into path and query. Clients that append a path to a base URL often double the first slash. */
export function splitTarget(url: string): readonly [path: string, query: string] {
  const [path = '', query = ''] = url.split(/\?(.*)/s, 2);
  return [path.replace(/^\/(?=\/v1\/)/, ''), query];
}

/** Decodes the names in the path, and the query. Throws INVALID_ARGUMENT if they are not UTF-8. */
export function decodeTarget(
  [path, query]: ReturnType<typeof splitTarget>,
  headers: IncomingHttpHeaders,
): Pick<Request, 'query' | 'publicPath'> {
  // URLSearchParams would turn invalid bytes into U+FFFD, and a filter would silently match something else.
  const decode = (text = ''): string => decodePercent(decodeHeader(text).replaceAll('+', ' '), 'query');
  const pairs = query.split('&').flatMap((pair) => (pair === '' ? [] : [pair.split(/=(.*)/s, 2)]));
  return {
    query: new URLSearchParams(pairs.map(([name, value]): [string, string] => [decode(name), decode(value)])),
    publicPath: forwardedPrefix(headers) + path,
  };
}
