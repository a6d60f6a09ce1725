/** Collects the manual, and the files of the repository that it links to, as pages of the site. */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join, posix } from 'node:path';
import MarkdownIt from 'markdown-it';
import { frontPage } from './front-page.ts';

/** The contents of files, by their paths in the site. */
export type Pages = Map<string, string | Buffer>;

const IMAGE = /\.(png|svg)$/;
const LANGUAGES = new Set(['ts', 'js', 'json', 'yaml', 'yml', 'proto']);
const MOVED: Readonly<Record<string, string>> = { 'README.md': 'index.md', 'docs/README.md': 'contents.md' };
const markdown = new MarkdownIt({ html: true });

export function manualPages(root: string): Pages {
  const manual = readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.md') || IMAGE.test(path))
    .map((path) => `docs/${path.replaceAll('\\', '/')}`);
  // The loop also visits the files that it adds.
  const files = new Set(['README.md', 'CHANGELOG.md', ...manual]);
  const pages: Pages = new Map();
  for (const file of files) {
    if (IMAGE.test(file)) {
      pages.set(sitePathOf(file), readFileSync(join(root, file)));
      continue;
    }
    let text = markdownOf(root, file);
    for (const link of linksIn(text)) {
      const [path = '', anchor] = link.split('#');
      const target = posix.join(posix.dirname(file), path).replace(/\/$/, '');
      files.add(target);
      const moved = posix.relative(posix.dirname(sitePathOf(file)), sitePathOf(target));
      text = text.replaceAll(`](${link})`, `](./${moved}${anchor === undefined ? '' : `#${anchor}`})`);
    }
    pages.set(sitePathOf(file), file === 'README.md' ? frontPage(text) : text);
  }
  return pages;
}

function sitePathOf(file: string): string {
  const path = MOVED[file] ?? file.replace(/^docs\//, '').replace(/README\.md$/, 'index.md');
  return path.endsWith('.md') || IMAGE.test(path) ? path : `${path}.md`;
}

/** The relative links to other files. */
function linksIn(text: string): Set<string> {
  const links = markdown
    .parse(text, {})
    .flatMap(({ children }) => children ?? [])
    .flatMap((token) => token.attrGet('href') ?? token.attrGet('src') ?? [])
    .map(String);
  return new Set(links.filter((link) => !/^(#|[a-z][a-z\d+.-]*:)/i.test(link)));
}

/** The site has no repository to link to, so it shows source files and directories itself. */
function markdownOf(root: string, file: string): string {
  const path = join(root, file);
  if (file.endsWith('.md')) return readFileSync(path, 'utf8');
  const opening = `---\nsearch: false\naside: false\n---\n\n# ${file}\n\n`;
  if (statSync(path).isDirectory()) {
    const entries = readdirSync(path, { withFileTypes: true }).filter((entry) => entry.isFile());
    return opening + entries.map(({ name }) => `- [${name}](${posix.basename(file)}/${name})\n`).join('');
  }
  const extension = posix.extname(file).slice(1).replace('mjs', 'js');
  const fence = '`'.repeat(8);
  return `${opening}${fence}${LANGUAGES.has(extension) ? extension : 'text'}\n${readFileSync(path, 'utf8')}${fence}\n`;
}
