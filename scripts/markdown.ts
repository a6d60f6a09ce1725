/** Building blocks of generated Markdown pages. */

/** Escapes plain text, except for its code in backticks. */
export function escaped(text: string): string {
  return text.replace(/(`[^`]+`)|[\\*<[$]/g, (match, code?: string) => code ?? `\\${match}`);
}

/** Returns an empty string if there are no rows. */
export function table(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return '';
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell) => cell.replaceAll('|', '\\|').replaceAll('\n\n', ' ')).join(' | ')} |`;
  return [line(headings), `|${'---|'.repeat(headings.length)}`, ...rows.map(line)].join('\n');
}
