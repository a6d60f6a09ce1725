/*
 * A parameter value becomes one path component. Slashes, control characters and a leading dot are percent-encoded. A
 * percent sign is encoded only if it could be mistaken for such an escape. Values and components therefore correspond
 * one to one, so every stored namespace keeps its meaning and can be built again from its parameters.
 */

const CODES = '2F|[01][0-9A-F]|7F|C2%[89][0-9A-F]';
const TO_ESCAPE = new RegExp(`^\\.|[/\\p{Control}]|^%(?=(?:25)*2E)|%(?=(?:25)*(?:${CODES}))`, 'gu');
const TO_UNESCAPE = new RegExp(`^%2E|%(?:${CODES})|^%25(?=(?:25)*2E)|%25(?=(?:25)*(?:${CODES}))`, 'gu');

export function escapeParameter(value: string): string {
  return value.replace(TO_ESCAPE, (character) => (character === '.' ? '%2E' : encodeURIComponent(character)));
}

export function unescapeParameter(component: string): string {
  return component.includes('%') ? component.replace(TO_UNESCAPE, decodeURIComponent) : component;
}
