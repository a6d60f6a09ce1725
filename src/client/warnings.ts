import { escapeControls, maskSecrets } from '../base/index.js';

/** Limits the number of distinct warnings, because their text can contain names that the caller chose. */
const WARNINGS_MAX = 256;

/** The `code` of a warning, by which a program can recognize or disable it. */
type WarningCode =
  | 'FLOTILLA_COPIED_TAGS'
  | 'FLOTILLA_COPIED_VERSION'
  | 'FLOTILLA_DECLINED_EVENTS'
  | 'FLOTILLA_GROUP_FULL'
  | 'FLOTILLA_EMPTY_SELECTION'
  | 'FLOTILLA_EMPTY_TIMES'
  | 'FLOTILLA_IGNORED_PARAMS'
  | 'FLOTILLA_IMPLICIT_PARAMS'
  | 'FLOTILLA_IMPORT_RECEIVERS'
  | 'FLOTILLA_LATE_EVENTS'
  | 'FLOTILLA_MISSED_EVENTS'
  | 'FLOTILLA_MISSING_TAGS'
  | 'FLOTILLA_ORDER_AMBIGUOUS'
  | 'FLOTILLA_ORDER_DIFFERS'
  | 'FLOTILLA_ORDER_KEY'
  | 'FLOTILLA_ORDER_TAG'
  | 'FLOTILLA_PARTIAL_HISTORY'
  | 'FLOTILLA_ROUNDED_NUMBERS'
  | 'FLOTILLA_UNSELECTED_EVENTS';

/** Remembers the warnings that were emitted. Each code has its own limit, so that a frequent one hides no other. */
export class EmittedWarnings {
  private readonly keysByCode = new Map<WarningCode | undefined, Set<string>>();

  /** Returns whether to emit the warning. */
  add(key: string, code?: WarningCode): boolean {
    const keys = this.keysByCode.get(code) ?? new Set();
    if (keys.has(key) || keys.size >= WARNINGS_MAX) return false;
    this.keysByCode.set(code, keys.add(key));
    return true;
  }
}

const emitted = new EmittedWarnings();

/** Emits a process warning, unless one with this key has been emitted before. */
export function warnOnce(message: string, key = message, code?: WarningCode): void {
  if (!emitted.add(key, code)) return;
  process.emitWarning(escapeControls(maskSecrets(message)), { type: 'FlotillaWarning', ...(code && { code }) });
}

export function warnWithCode(code: WarningCode, message: string, key = message): void {
  warnOnce(message, `${code} ${key}`, code);
}
