import { readFileSync } from 'node:fs';

/** Node.js substitutes this character for bytes that are not UTF-8. */
const REPLACEMENT = '\ufffd';

const ADVICE = 'is not UTF-8; pass binary data on standard input with flotilla produce --stdin';

/**
 * Returns an error message if an argument or a FLOTILLA_ variable is not valid UTF-8, which Node.js decodes as U+FFFD.
 * On Linux, the original bytes are checked. On other systems, a genuine U+FFFD is rejected too.
 */
export function invalidUtf8Problem(args: readonly string[]): string | undefined {
  for (const arg of args)
    if (hasInvalidUtf8(arg, '/proc/self/cmdline', arg)) return `argument ${JSON.stringify(arg.slice(0, 64))} ${ADVICE}`;
  for (const [name, value = ''] of Object.entries(process.env))
    if (name.startsWith('FLOTILLA_') && hasInvalidUtf8(value, '/proc/self/environ', `${name}=${value}`))
      return `${name} ${ADVICE}`;
  return undefined;
}

/** `list` is a NUL-separated /proc file. It contains `entry` verbatim only if the original bytes were valid UTF-8. */
function hasInvalidUtf8(text: string, list: string, entry: string): boolean {
  if (!text.includes(REPLACEMENT)) return false;
  try {
    return !`\0${readFileSync(list, 'latin1')}`.includes(`\0${Buffer.from(entry).toString('latin1')}\0`);
  } catch {
    // Only Linux has such files.
    return true;
  }
}
