/** A problem found by a health check. */
export interface Finding {
  /** The name of the check, such as `quorum` or `disk-space`. */
  readonly check: string;
  readonly severity: 'warning' | 'failure';
  /** The actor id of the affected node. */
  readonly node?: number;
  readonly stream?: string;
  /** What was observed. */
  readonly evidence: string;
  /** The shell command to run next. */
  readonly command: string;
}

/** A template tag that builds a POSIX shell command, with each value quoted as one word. */
export function shellCommand(parts: TemplateStringsArray, ...values: readonly (string | number)[]): string {
  const quoted = (text: string): string => (/^[\w@:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);
  return String.raw({ raw: parts }, ...values.map((value) => quoted(String(value))));
}
