import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { invalidArgument, messageOf, parseSecretFile } from '../base/index.ts';

const PREFIX = 'flotilla-backup-key-';
const KEY_FORM = new RegExp(`^${PREFIX}[\\w-]{43}$`);
/** 256 bits: a key from `flotilla keygen`, with or without `--backup`, or in hexadecimal or Base64. */
const FILE_FORM = /^(?:(?<hex>[0-9a-f]{64})|(?:flotilla-(?:backup|cluster)-key-)?(?<base64>[\w+/-]{43})=?)$/i;

export function generateBackupKey(): string {
  return PREFIX + randomBytes(32).toString('base64url');
}

/** Whether an option's value is a key itself, and not the path of a key file. */
export function isBackupKey(value: string): boolean {
  return KEY_FORM.test(value.trim());
}

/** Reads the value of `--backup-key`. Throws INVALID_ARGUMENT, without quoting a key. */
export function readBackupKey(
  fileOrKey: string,
  readFile: (path: string) => string = (path) => readFileSync(path, 'utf8'),
): Buffer {
  if (isBackupKey(fileOrKey)) return parseKey(fileOrKey);
  const expected = 'the path of a key file, or the whole key as flotilla keygen --backup prints it';
  try {
    return parseSecretFile(fileOrKey, readFile, parseKey, expected);
  } catch (error) {
    throw invalidArgument(messageOf(error));
  }
}

function parseKey(text: string): Buffer {
  const { hex, base64 } = FILE_FORM.exec(text.trim())?.groups ?? {};
  if (hex !== undefined) return Buffer.from(hex, 'hex');
  if (base64 !== undefined) return Buffer.from(base64, 'base64');
  throw invalidArgument('not a valid backup key; create one with: flotilla keygen --backup');
}
