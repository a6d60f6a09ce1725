import { escapeControls } from './control-characters.ts';
import { maskSecrets } from './secrets.ts';
import type { WarningCode } from './warning-codes.ts';

/** The arguments for `process.emitWarning`. Node.js prints `detail` below the message. */
export function processWarning(
  code: WarningCode,
  message: string,
  detail?: string,
): [message: string, options: { type: string; code: WarningCode; detail?: string }] {
  return [printable(message), { type: 'FlotillaWarning', code, ...(detail && { detail: printable(detail) }) }];
}

function printable(text: string): string {
  return escapeControls(maskSecrets(text));
}
