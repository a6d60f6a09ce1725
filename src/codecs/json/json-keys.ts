/** Finds a duplicate key in any object of a valid JSON text. JSON.parse would silently keep only the last value. */
export function repeatedKey(json: string): string | undefined {
  const open: Set<string>[] = [];
  for (let at = 0; at < json.length; at++) {
    if (json[at] === '{') open.push(new Set());
    else if (json[at] === '}') open.pop();
    else if (json[at] === '"') {
      const end = endOfString(json, at);
      const text = json.slice(at, end + 1);
      at = end;
      COLON.lastIndex = end + 1;
      if (!COLON.test(json)) continue;
      // "\u0061" and "a" are the same key.
      const key = String(JSON.parse(text));
      const keys = open.at(-1);
      if (keys?.has(key) === true) return key;
      keys?.add(key);
    }
  }
  return undefined;
}

/** Returns the source text of a top-level key's value in a valid JSON object, or undefined if the key is absent. */
export function valueText(json: string, key: string): string | undefined {
  let begin = -1;
  let depth = 0;
  for (let at = 0; at < json.length; at++) {
    const character = json[at];
    if (character === '"') {
      const end = endOfString(json, at);
      COLON.lastIndex = end + 1;
      if (begin === -1 && depth === 1 && COLON.test(json) && JSON.parse(json.slice(at, end + 1)) === key)
        begin = COLON.lastIndex;
      at = end;
    } else if (character === '{' || character === '[') depth++;
    else if (character === '}' || character === ']') depth--;
    const isEnd = depth === 0 || (depth === 1 && character === ',');
    if (begin !== -1 && isEnd) return json.slice(begin, at).trim();
  }
  return undefined;
}

/** Returns the source text of each element of a valid JSON array. */
export function elementTexts(json: string): string[] {
  return itemTexts(json, '[');
}

/** Returns the source text of each value of a valid JSON object, by key. If a key is repeated, the first one counts. */
export function memberTexts(json: string): Map<string, string> {
  const members = new Map<string, string>();
  for (const member of itemTexts(json, '{')) {
    const end = endOfString(member, 0) + 1;
    const key: string = JSON.parse(member.slice(0, end));
    if (!members.has(key)) members.set(key, member.slice(member.indexOf(':', end) + 1).trimStart());
  }
  return members;
}

/** Splits the content of an array or object at its own commas. */
function itemTexts(json: string, opening: '[' | '{'): string[] {
  const elements: string[] = [];
  let begin = json.indexOf(opening) + 1;
  for (let at = begin, depth = 1; depth > 0 && at < json.length; at++) {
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

const COLON = /[ \t\r\n]*:/y;

/** Finds the closing quote of the string at `start`: the first one preceded by an even number of backslashes. */
function endOfString(json: string, start: number): number {
  for (let end = json.indexOf('"', start + 1); ; end = json.indexOf('"', end + 1)) {
    if (end === -1) return json.length;
    let escapes = 0;
    while (json[end - 1 - escapes] === '\\') escapes++;
    if (escapes % 2 === 0) return end;
  }
}
