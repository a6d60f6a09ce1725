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

/** Replaces the table of a page that has the same headings as `generated`. */
export function withTable(page: string, generated: string): string {
  const headings = generated.slice(0, generated.indexOf('\n'));
  const stored = page.match(/^\|.*(\n\|.*)*/gm)?.find((each) => each.startsWith(`${headings}\n`));
  if (stored === undefined) throw new Error(`the page has no table with the headings ${headings}`);
  return page.replace(stored, () => generated);
}
