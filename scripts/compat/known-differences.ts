/**
 * `known` is the text of a list of accepted differences. Each paragraph starts with a comment that gives the reason,
 * followed by one difference per line, in which `*` matches any text.
 */
export function unaccepted(differences: readonly string[], known: string): string[] {
  const paragraphs = known.split(/\n{2,}/).map((text) => text.split('\n').filter((line) => line !== ''));
  const withoutReason = paragraphs.filter(([first = '#']) => !first.startsWith('#')).map(([first]) => first);
  const entries = paragraphs.flat().filter((line) => !line.startsWith('#'));
  const patterns = entries.map((entry) => ({ entry, pattern: patternOf(entry) }));
  const unlisted = differences.filter((difference) => !patterns.some(({ pattern }) => pattern.test(difference)));
  const stale = patterns.filter(({ pattern }) => !differences.some((difference) => pattern.test(difference)));
  return [
    ...unlisted.map((difference) => `lacks: ${difference}`),
    ...stale.map(({ entry }) => `lists what does not differ: ${entry}`),
    ...withoutReason.map((entry) => `gives no reason for: ${entry}`),
  ];
}

function patternOf(entry: string): RegExp {
  const literals = entry.split('*').map((text) => text.replace(/[$()+.?[\\\]^{|}]/g, '\\$&'));
  return new RegExp(`^${literals.join('.*')}$`);
}
