import MarkdownIt from 'markdown-it';

/** The title, the first sentence, which says what Flotilla is, and the rest of that paragraph. */
const OPENING = /^# Flotilla\n\nFlotilla is (.+?)\. (.+)\n/;
/** A line that ends in a colon, followed by a list whose items start with bold text. */
const REASONS = /^.+:\n\n((?:- \*\*.+\n)+)/m;

/** Lays out the README as the front page: its opening becomes the banner, and its reasons become cards. */
export function frontPage(readme: string): string {
  const [, text = '', tagline] = OPENING.exec(readme) ?? [];
  const [, reasons = ''] = REASONS.exec(readme) ?? [];
  const markdown = new MarkdownIt();
  // Links in the banner would not be converted to those of the site.
  const render = (line = ''): string => markdown.renderInline(line.replace(/\[([^\]]+)\]\([^)]+\)/g, '$1'));
  const settings = {
    layout: 'home',
    hero: {
      name: 'Flotilla',
      text: text.charAt(0).toUpperCase() + text.slice(1),
      tagline: render(tagline),
      image: { src: '/logo.svg', alt: '' },
      actions: [
        { text: 'Get started', link: '/getting-started', theme: 'brand' },
        { text: 'Browse the manual', link: '/contents', theme: 'alt' },
      ],
    },
    features: [...reasons.matchAll(/^- \*\*(.+?)\.?\*\* (.+)/gm)].map(([, title, details]) => ({
      title,
      details: render(details),
    })),
  };
  return `---\n${JSON.stringify(settings)}\n---\n${readme.replace(OPENING, '').replace(REASONS, '')}`;
}
