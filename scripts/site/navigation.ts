/** Derives the site's menus from the indexes of the manual and the internals, and from the generated references. */
import MarkdownIt from 'markdown-it';
import type { Pages } from './manual-pages.ts';

interface Item {
  readonly text: string;
  readonly link?: string;
  readonly collapsed?: boolean;
  readonly items?: Item[];
}

const REFERENCES: Item[] = [
  { text: 'TypeScript', link: '/typescript/' },
  { text: 'HTTP', link: '/http/' },
  { text: 'gRPC', link: '/reference/protocol' },
];

export function navigationOf(pages: Pages): { nav: Item[]; sidebar: Record<string, Item[]> } {
  const groups = (page: string, folder: string): Item[] => groupsOf(String(pages.get(page)), folder);
  const references = { text: 'API references', items: REFERENCES };
  const internals = groups('internals/index.md', '/internals/');
  const modules = groups('typescript/index.md', '/typescript/').flatMap(({ items = [] }) => items);
  const classesOf = ({ link = '' }: Item): Item[] =>
    groups(`${link.slice(1)}index.md`, link)
      .filter(({ text }) => text === 'Classes' || text === 'Functions')
      .flatMap(({ items = [] }) => items);
  return {
    nav: [
      { text: 'Manual', link: '/contents' },
      { text: 'API', items: REFERENCES },
      { text: 'Internals', link: '/internals/' },
      { text: 'Changelog', link: '/CHANGELOG' },
    ],
    sidebar: {
      // VitePress takes the first matching prefix of those with the most slashes, so this must precede '/'.
      '/ARCHITECTURE': internals,
      '/internals/': internals,
      '/adr/': internals,
      '/': [...groups('contents.md', '/'), references].map((group, at) => ({ collapsed: at > 1, ...group })),
      '/http/': [references, ...groups('http/index.md', '/http/')],
      '/typescript/': [references, ...modules.map((each) => ({ ...each, collapsed: true, items: classesOf(each) }))],
    },
  };
}

/** One group per second-level heading, with the first link of each list item or table cell below it. */
function groupsOf(page: string, folder: string): Item[] {
  const tokens = new MarkdownIt().parse(page, {});
  const groups: Item[] = [];
  for (const [at, { content, children }] of tokens.entries()) {
    if (tokens[at - 1]?.type === 'heading_open' && tokens[at - 1]?.tag === 'h2')
      groups.push({ text: content, items: [] });
    const href = children?.[0]?.attrGet('href')?.toString();
    if (!children || !href) continue;
    const label = children.slice(
      0,
      children.findIndex(({ type }) => type === 'link_close'),
    );
    const { pathname, hash } = new URL(href, `file://${folder}`);
    const link = pathname.replace(/((?<=\/)index)?\.md$/, '') + hash;
    groups.at(-1)?.items?.push({ text: label.map((token) => token.content).join(''), link });
  }
  return groups.filter(({ items = [] }) => items.length > 0);
}
