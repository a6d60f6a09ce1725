import { readFileSync } from 'node:fs';

/** What Node puts in the place of bytes that are not UTF-8. */
const REPLACEMENT = '\ufffd';

const ADVICE = 'is not UTF-8; pass binary data on standard input with flotilla produce --stdin';

/**
 * Why a command line can't be taken: it, or a variable of ours, has bytes that are not UTF-8, for which Node hands out
 * U+FFFD. Linux still tells what was written; elsewhere a U+FFFD that is one is refused as well.
 */
export function foreignBytesProblem(args: readonly string[]): string | undefined {
  for (const arg of args)
    if (isForeign(arg, '/proc/self/cmdline', arg)) return `argument ${JSON.stringify(arg.slice(0, 64))} ${ADVICE}`;
  for (const [name, value = ''] of Object.entries(process.env))
    if (name.startsWith('FLOTILLA_') && isForeign(value, '/proc/self/environ', `${name}=${value}`))
      return `${name} ${ADVICE}`;
  return undefined;
}

/** `list` is a file of the system's in which `entry` stands, with a NUL behind it, if that was written. */
function isForeign(text: string, list: string, entry: string): boolean {
  if (!text.includes(REPLACEMENT)) return false;
  try {
    return !`\0${readFileSync(list, 'latin1')}`.includes(`\0${Buffer.from(entry).toString('latin1')}\0`);
  } catch {
    // Only Linux has such files.
    return true;
  }
}
