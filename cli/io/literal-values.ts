/** Values that look like a list, a pattern or a file, although the command would take them as plain text. */
import type { Command } from 'commander';
import type { Settings } from './options.ts';

const REPEAT = 'repeat the flag for several';

const LOOKALIKES = {
  // Commas and braces are ordinary characters in a glob.
  globs: { pattern: /,\s*\/|\{.*,.*\}/, advice: `is one glob; ${REPEAT}` },
  types: { pattern: /[,*|]/, advice: `is one exact type; ${REPEAT}` },
  // A comma before a space is usually part of a name.
  tags: { pattern: /,(?! )|, [\w-]+:/, advice: `is one tag; ${REPEAT}` },
  tagPatterns: { pattern: /\*/, advice: 'is one exact tag, because tags are not globs' },
  // A value such as "cn=ann,ou=sales" has its own equals sign before the comma.
  metadata: { pattern: /^[^=]*=[^=]*,\s*[\w.-]+=/, advice: `is one entry; ${REPEAT}` },
} as const;

export function addLiteralOption(command: Command): Command {
  return command.option('--literal', 'accept values that look like a list, a pattern or @file');
}

/** Exits with a usage error if a value of the option may be meant differently, unless --literal is given. */
export function requireLiteral(settings: Settings, name: string, kind: keyof typeof LOOKALIKES): void {
  if (settings.flag('literal')) return;
  const { pattern, advice } = LOOKALIKES[kind];
  const value = settings.list(name)?.find((each) => pattern.test(each));
  if (value !== undefined) settings.reject(name, `${JSON.stringify(value)} ${advice}. If you mean that, add --literal`);
}
