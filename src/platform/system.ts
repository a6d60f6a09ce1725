import { isError } from '../base/index.ts';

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

/** Resolves with undefined if the operation fails with one of the codes. By default, that is a missing file. */
export function unlessCode<Result>(operation: Promise<Result>, codes = ['ENOENT']): Promise<Result | undefined> {
  return operation.catch((error: unknown) => (hasSystemCode(error, codes) ? undefined : Promise.reject(error)));
}
