import { valueEnd } from './json-value.ts';

/** Finds a duplicate key in any object of a valid JSON text. JSON.parse would silently keep only the last value. */
export function repeatedKey(json: string): string | undefined {
  // One list holds the keys of all open objects. A set for each would take 40 times the memory of a deep text.
  const keys: string[] = [];
  const starts: number[] = [];
  for (let at = 0; at < json.length; at++) {
    if (json[at] === '{') starts.push(keys.length);
    else if (json[at] === '}') {
      const own = keys.splice(starts.pop() ?? 0);
      const repeated = own.length > 1 ? firstRepeated(own) : undefined;
      if (repeated !== undefined) return repeated;
    } else if (json[at] === '"') {
      const end = endOfString(json, at);
      COLON.lastIndex = end + 1;
      if (COLON.test(json)) keys.push(keyOf(json.slice(at, end + 1)));
      at = end;
    }
  }
  return undefined;
}

function firstRepeated(keys: readonly string[]): string | undefined {
  const seen = new Set<string>();
  for (const key of keys) {
    if (seen.has(key)) return key;
    seen.add(key);
  }
  return undefined;
}

/** "\u0061" and "a" are the same key. A key with an invalid escape stays as it is written. */
function keyOf(quoted: string): string {
  return quoted.includes('\\') && valueEnd(quoted, 0) !== -1 ? JSON.parse(quoted) : quoted.slice(1, -1);
}

/** Returns the position of a top-level key's value, or -1. The text need not be valid. */
export function valueStart(json: string, key: string): number {
  for (let at = 0, depth = 0; at < json.length; at++) {
    const character = json[at];
    if (character === '"') {
      const end = endOfString(json, at);
      COLON.lastIndex = end + 1;
      if (depth === 1 && COLON.test(json) && keyOf(json.slice(at, end + 1)) === key) return COLON.lastIndex;
      at = end;
    } else if (character === '{' || character === '[') depth++;
    else if (character === '}' || character === ']') depth--;
  }
  return -1;
}

/** Counts the values in a text, which need not be valid. An empty array or object counts twice. */
export function valueCount(json: string): number {
  let count = 1;
  for (let at = 0; at < json.length; at++) {
    const character = json[at];
    if (character === '"') at = endOfString(json, at);
    else if (character === ',' || character === '{' || character === '[') count++;
  }
  return count;
}

/** Returns the source text of a top-level key's value in a valid JSON object, or undefined if the key is absent. */
export function valueText(json: string, key: string): string | undefined {
  const start = valueStart(json, key);
  return start === -1 ? undefined : json.slice(start, valueEnd(json, start));
}

/** Returns the source text of each element of a valid JSON array, or of the first `limit`. */
export function elementTexts(json: string, limit?: number): string[] {
  return itemTexts(json, '[', limit);
}

/** Returns the source text of each value of a valid JSON object, by key. If a key is repeated, the first one counts. */
export function memberTexts(json: string): Map<string, string> {
  const members = new Map<string, string>();
  for (const member of itemTexts(json, '{')) {
    const end = endOfString(member, 0) + 1;
    const key: string = JSON.parse(member.slice(0, end));
    members.getOrInsert(key, member.slice(member.indexOf(':', end) + 1).trimStart());
  }
  return members;
}

/** Splits the content of an array or object at its own commas. */
function itemTexts(json: string, opening: '[' | '{', limit = Infinity): string[] {
  const elements: string[] = [];
  let begin = json.indexOf(opening) + 1;
  for (let at = begin, depth = 1; depth > 0 && at < json.length && elements.length < limit; at++) {
    const character = json[at];
    if (character === '"') at = endOfString(json, at);
    else if (character === '{' || character === '[') depth++;
    else if (character === '}' || character === ']') depth--;
    if (depth > 1 || (depth === 1 && character !== ',')) continue;
    elements.push(json.slice(begin, at).trim());
    begin = at + 1;
  }
  return elements[0] === '' ? [] : elements;
}

const COLON = /[ \t\r\n]*:[ \t\r\n]*/y;

/** Finds the closing quote of the string at `start`: the first one preceded by an even number of backslashes. */
function endOfString(json: string, start: number): number {
  for (let end = json.indexOf('"', start + 1); ; end = json.indexOf('"', end + 1)) {
    if (end === -1) return json.length;
    let escapes = 0;
    while (json[end - 1 - escapes] === '\\') escapes++;
    if (escapes % 2 === 0) return end;
  }
}
