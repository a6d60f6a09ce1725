/**
 * Checks relative links and anchors in Markdown files, and the paths of manual pages that source files mention or
 * that a release has named. External URLs are not fetched. Usage: node scripts/check-links.ts [DIRECTORY]
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import GithubSlugger from 'github-slugger';
import MarkdownIt from 'markdown-it';

const ROOT = resolve(process.argv[2] ?? fileURLToPath(new URL('..', import.meta.url)));
// Tests contain deliberately broken paths, and files of earlier releases.
const SKIPPED = /^(\..*|node_modules|dist|test)$/;
const markdown = new MarkdownIt({ html: true });

function filesIn(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true })
    .filter(({ name }) => !SKIPPED.test(name))
    .flatMap((entry) => (entry.isDirectory() ? filesIn(join(directory, entry.name)) : [join(directory, entry.name)]));
}

function parsePage(file: string): { anchors: string[]; links: string[] } {
  const tokens = markdown.parse(readFileSync(file, 'utf8'), {});
  const slugger = new GithubSlugger();
  const anchors = tokens
    .filter((_, at) => tokens[at - 1]?.type === 'heading_open')
    .map(({ children }) => slugger.slug((children ?? []).map(({ content }) => content).join('')));
  const links = tokens
    .flatMap(({ children }) => children ?? [])
    .flatMap((token) => token.attrGet('href') ?? token.attrGet('src') ?? [])
    .map(String)
    .filter((link) => !/^[a-z][a-z\d+.-]*:/i.test(link));
  return { anchors, links };
}

const files = filesIn(ROOT);
const pages = new Map(files.filter((file) => file.endsWith('.md')).map((file) => [file, parsePage(file)]));

function check(file: string, base: string, link: string): void {
  const [path = '', anchor] = link.split('#').map(decodeURIComponent);
  const target = path === '' ? file : resolve(base, path);
  if (!existsSync(target)) report(file, `${link}: file not found`);
  else if (anchor && pages.get(target)?.anchors.includes(anchor) === false) report(file, `${link}: heading not found`);
}

function report(file: string, problem: string): void {
  console.error(`${relative(ROOT, file)}: ${problem}`);
  process.exitCode = 1;
}

for (const [file, { links }] of pages) for (const link of links) check(file, dirname(file), link);
for (const file of files.filter((each) => /(\.(ts|mjs|cjs|proto)|Dockerfile|released-addresses\.txt)$/.test(each))) {
  const mentions = readFileSync(file, 'utf8').matchAll(/(?<![\w/])docs\/[\w/-]+\.md(#[\w-]+)?/g);
  for (const [link] of mentions) check(file, ROOT, link);
}
