export interface Token {
  readonly text: string;
  readonly kind?: 'key' | 'string' | 'literal';
}

const INDENT_MAX = 32;
const HEX_COLUMNS = 16;

export function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Indents valid JSON without parsing its values, which would round large numbers and reorder or drop keys. */
export function* formatJson(json: string): Generator<Token> {
  const pattern = /"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;
  const colon = /\s*:/y;
  let depth = 0;
  const newLine = (): string => `\n${'  '.repeat(Math.min(depth, INDENT_MAX))}`;
  for (let match = pattern.exec(json); match !== null; match = pattern.exec(json)) {
    const [text] = match;
    if (text === '"') {
      let end = match.index + 1;
      while (end < json.length && json[end] !== '"') end += json[end] === '\\' ? 2 : 1;
      pattern.lastIndex = end + 1;
      colon.lastIndex = end + 1;
      yield { text: json.slice(match.index, end + 1), kind: colon.test(json) ? 'key' : 'string' };
    } else if (text === '{' || text === '[') {
      depth++;
      yield { text: text + newLine() };
    } else if (text === '}' || text === ']') {
      depth--;
      yield { text: newLine() + text };
    } else if (text === ',') yield { text: `,${newLine()}` };
    else if (text === ':') yield { text: ': ' };
    else yield /^[{[]/.test(text) ? { text: text.replace(/\s/g, '') } : { text, kind: 'literal' };
  }
}

export function* formatHex(bytes: Uint8Array): Generator<Token> {
  for (let offset = 0; offset < bytes.length; offset += HEX_COLUMNS) {
    const row = [...bytes.subarray(offset, offset + HEX_COLUMNS)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    const ascii = row.map((byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '.')).join('');
    yield { text: `${offset.toString(16).padStart(6, '0')}  ${hex.padEnd(3 * HEX_COLUMNS)} ${ascii}\n` };
  }
}

/** Splits tokens into pages of about `length` characters, at a line break if there is one nearby. */
export function* paginate(tokens: Iterable<Token>, length: number): Generator<readonly Token[], undefined> {
  let page: Token[] = [];
  let used = 0;
  for (const { text, kind } of tokens) {
    for (let start = 0; start < text.length;) {
      const splitsPair = (text.codePointAt(start + length - 1) ?? 0) > 0xffff;
      const piece = text.slice(start, start + length + Number(splitsPair));
      start += piece.length;
      used += piece.length;
      const cut = piece.lastIndexOf('\n') + 1 || (piece.length >= length ? piece.length : 0);
      if (used < length || cut === 0) {
        page.push(kind ? { text: piece, kind } : { text: piece });
        continue;
      }
      yield [...page, { text: piece.slice(0, cut), ...(kind && { kind }) }];
      page = cut < piece.length ? [{ text: piece.slice(cut) }] : [];
      used = piece.length - cut;
    }
  }
  if (page.length > 0) yield page;
}
