import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const ORIGIN = 'http://site.invalid';

/**
 * Lists the links of a built site whose file or anchor is missing, and the resources that it would load from another
 * host. Links to other hosts are allowed, and not fetched.
 */
export function brokenLinks(folder: string, base: string): string[] {
  const files = new Set(
    readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((path) => base + path.replaceAll('\\', '/')),
  );
  const pages = new Map(
    [...files]
      .filter((path) => path.endsWith('.html'))
      .map((path) => [path, readFileSync(join(folder, path.slice(base.length)), 'utf8')]),
  );
  const anchors = new Map([...pages].map(([path, html]) => [path, new Set(html.match(/(?<= id=")[^"]+/g))]));
  const problemOf = (page: string, tag: string, link: string): string | undefined => {
    const { origin, protocol, pathname, hash } = new URL(link, ORIGIN + page);
    if (origin !== ORIGIN) return tag === 'a' || protocol === 'data:' ? undefined : 'loaded from another host';
    const target = decodeURIComponent(pathname).replace(/\/$/, '/index.html');
    if (!files.has(target)) return 'file not found';
    return hash === '' || anchors.get(target)?.has(decodeURIComponent(hash.slice(1))) ? undefined : 'anchor not found';
  };
  const problems = [...pages].flatMap(([page, html]) =>
    [...html.matchAll(/<(\w+)\b[^<>]*? (?:href|src|srcset)="([^"]+)"/g)].flatMap(([, tag = '', link = '']) => {
      const problem = problemOf(page, tag, link);
      return problem === undefined ? [] : `${page}: ${link}: ${problem}`;
    }),
  );
  return [...new Set(problems)];
}
