import { isError } from '../base/index.js';

export function isWindows(): boolean {
  return process.platform === 'win32';
}

export function isMacOs(): boolean {
  return process.platform === 'darwin';
}

/** Returns the system error code of a failed file operation, such as ENOENT. */
export function systemCodeOf(error: unknown): string | undefined {
  return isError(error) && 'code' in error && typeof error.code === 'string' ? error.code : undefined;
}

export function hasSystemCode(error: unknown, codes: readonly string[]): boolean {
  return codes.includes(systemCodeOf(error) ?? '');
}
