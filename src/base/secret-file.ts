import { messageOf } from './errors.ts';
import { containsSecret, MASK } from './secrets.ts';

/**
 * Reads and parses a file that holds a secret. An error starts with the path, unless that may be the secret itself. It
 * has no cause, because the system's error repeats the path.
 */
export function parseSecretFile<T>(
  path: string,
  read: (path: string) => string,
  parse: (text: string) => T,
  expected = 'the path of a file, not its contents',
): T {
  let text: string | undefined;
  try {
    text = read(path);
    return parse(text);
  } catch (error) {
    if (text !== undefined || looksLikePath(path)) throw new Error(`${path}: ${messageOf(error)}`);
    const code: unknown = Reflect.get(new Object(error), 'code') ?? 'unknown error';
    throw new Error(
      `the file ${MASK} can't be read (${code}); its name is hidden because it may be a secret. ` +
        `Specify ${expected}`,
    );
  }
}

/**
 * Whether the value of an option that names a file with a secret is safe to quote. Anything else may be the file's
 * contents, in a form that `maskSecrets` does not know.
 */
function looksLikePath(value: string): boolean {
  if (containsSecret(value) || /[\r\n]|: |=$|[\w+-]{40}$|[A-Za-z0-9+]{32}/.test(value)) return false;
  return /^(?:[./\\~]|[A-Za-z]:[/\\])|\.[a-z]{2,7}$|^[a-z_/-]*$/.test(value);
}
