import { processWarning, type WarningCode } from '../../base/index.ts';

/** Limits the number of distinct warnings, because their text can contain names that the caller chose. */
const WARNINGS_MAX = 256;

/** Remembers the warnings that were emitted. Each code has its own limit, so that a frequent one hides no other. */
export class EmittedWarnings {
  private readonly keysByCode = new Map<WarningCode, Set<string>>();

  /** Returns whether to emit the warning. */
  add(key: string, code: WarningCode): boolean {
    const keys = this.keysByCode.getOrInsert(code, new Set());
    if (keys.has(key) || keys.size >= WARNINGS_MAX) return false;
    keys.add(key);
    return true;
  }
}

const emitted = new EmittedWarnings();

/** Emits a process warning. */
export function warn(code: WarningCode, message: string, detail?: string): void {
  process.emitWarning(...processWarning(code, message, detail));
}

/** Emits a process warning, unless one with this code and key has been emitted before. */
export function warnOnce(code: WarningCode, message: string, key = message): void {
  if (emitted.add(key, code)) warn(code, message);
}
