import { messageOf } from '../../base/index.ts';

/** Common mistakes outside the strings of a JSON text, with advice for each. */
const CAUSES: readonly (readonly [pattern: RegExp, cause: string])[] = [
  [/```/, 'remove the Markdown fence'],
  [/\/[/*]/, 'JSON has no comments'],
  [/,\s*[\]}]/, 'JSON has no trailing commas'],
  [/\}\r\{/, 'lines must end in LF or CRLF, not in a lone CR'],
  [/\u00a0/, 'replace the no-break space'],
  [/['“”]/, 'strings need plain double quotes'],
];

const EXAMINED_CHARACTERS = 64 * 1024;

/** Adds the likely cause to an error of JSON.parse, and the line if the text has several. */
export function jsonSyntaxProblem(text: string, error: unknown): string {
  const message = messageOf(error);
  const bare = text.slice(0, EXAMINED_CHARACTERS).replace(/"(?:[^"\\\n]|\\.)*"?/g, ({ length }) => '0'.repeat(length));
  const [pattern, cause] = CAUSES.find(([each]) => each.test(bare)) ?? [];
  const position = pattern === undefined ? Number(/at position (\d+)$/.exec(message)?.[1]) : bare.search(pattern);
  const hasLine = position <= bare.length && bare.includes('\n');
  const line = hasLine ? ` (line ${bare.slice(0, position).split('\n').length})` : '';
  return `${message}${cause === undefined ? '' : `; ${cause}`}${line}`;
}

/** Omits the text that JSON.parse quotes around the mistake, for input that may hold a password. */
export function redactedSyntaxProblem(text: string, error: unknown): string {
  return jsonSyntaxProblem(text, messageOf(error).replace(/, (?:\.{3})?".*/s, ''));
}
