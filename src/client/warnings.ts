import { escapeControls, maskSecrets } from '../base/index.js';

/** Limits the number of distinct warnings, because their text can contain names that the caller chose. */
const WARNINGS_MAX = 256;

const emitted = new Set<string>();

/** Emits a process warning, unless one with this key has been emitted before. */
export function warnOnce(message: string, key = message): void {
  if (emitted.has(key) || emitted.size >= WARNINGS_MAX) return;
  emitted.add(key);
  process.emitWarning(escapeControls(maskSecrets(message)), { type: 'FlotillaWarning' });
}
