/**
 * `npm run site` builds the documentation site into site/dist and checks its links. `--serve` then serves it on this
 * machine, and `--base /PATH/` builds it for a URL other than the root of a host.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { brokenLinks } from './site/broken-links.ts';
import { httpPages } from './site/http-pages.ts';
import { manualPages } from './site/manual-pages.ts';
import { navigationOf } from './site/navigation.ts';
import { typescriptPages } from './site/typescript-pages.ts';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
const SITE = join(ROOT, 'site');
/** The input of VitePress. */
const PAGES = join(SITE, '.setup/pages');

const { serve, base } = parseArgs({
  options: { serve: { type: 'boolean' }, base: { type: 'string', default: '/' } },
}).values;
if (!/^\/([\w.-]+\/)*$/.test(base)) {
  console.error('--base must start and end with a slash, as in /flotilla/');
  process.exit(2);
}

const pages = new Map([...manualPages(ROOT), ...httpPages(), ...(await typescriptPages(ROOT))]);
rmSync(PAGES, { recursive: true, force: true });
for (const [path, content] of pages) {
  mkdirSync(dirname(join(PAGES, path)), { recursive: true });
  writeFileSync(join(PAGES, path), content);
}
cpSync(join(ROOT, 'web/logo.svg'), join(PAGES, 'public/logo.svg'));
writeFileSync(join(PAGES, 'site.json'), JSON.stringify({ base, ...navigationOf(pages) }));

const run = (program: string, ...args: string[]): unknown =>
  execFileSync(process.execPath, [join(SITE, 'node_modules', program), ...args], { cwd: SITE, stdio: 'inherit' });

run('vitepress/bin/vitepress.js', 'build');
const problems = brokenLinks(join(SITE, 'dist'), base);
for (const problem of problems) console.error(problem);
if (problems.length > 0) process.exit(1);
console.log('The site is in site/dist, and its links are valid.');
if (serve) run('vite/bin/vite.js', 'preview', '--host', '127.0.0.1', '--base', base);
