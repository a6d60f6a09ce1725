/** C0, DEL and C1 codes, which control terminals, and bidirectional controls, which reorder text. */
const CONTROLS = /[\p{Cc}\p{Bidi_Control}]/gu;

export function hasControls(text: string): boolean {
  return text.search(CONTROLS) !== -1;
}

/** Writes control characters as `\x1b`, for text that is not JSON. Line breaks and tabs stay. */
export function escapeControls(text: string): string {
  return escapeWith(text, (code) => (code < 0x100 ? `\\x${code.toString(16).padStart(2, '0')}` : jsonEscape(code)));
}

/**
 * Writes control characters as `\u001b`. Line breaks and tabs stay. Output of `JSON.stringify` parses to the same
 * values afterwards, so this also suits text that may or may not be JSON.
 */
export function escapeControlsInJson(text: string): string {
  return escapeWith(text, jsonEscape);
}

/** Makes untrusted text safe to show as a single line. */
export function oneLine(message: string): string {
  return escapeControls(message.replace(/\s+/g, (space) => (/[\r\n]/.test(space) ? ' ' : space)));
}

function escapeWith(text: string, escaped: (code: number) => string): string {
  return text.replace(CONTROLS, (each) => (each === '\n' || each === '\t' ? each : escaped(each.charCodeAt(0))));
}

function jsonEscape(code: number): string {
  return `\\u${code.toString(16).padStart(4, '0')}`;
}
