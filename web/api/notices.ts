import { Store } from '../state/store.ts';

export interface Notice {
  readonly tone: 'warning' | 'bad';
  readonly text: string;
}

const MAX_NOTICES = 5;

/** The warnings and refusals that no form shows. They stay until they are dismissed, or the next action starts. */
export const notices = new Store<readonly Notice[]>([]);

export function addNotice(tone: Notice['tone'], text: string): void {
  if (notices.value.some((notice) => notice.text === text)) return;
  notices.set([...notices.value, { tone, text }].slice(-MAX_NOTICES));
}

export function clearNotices(): void {
  if (notices.value.length > 0) notices.set([]);
}

/** The texts of a `Warning` header. The server percent-encodes quotes and characters outside ASCII. */
export function warningsIn(headers: Headers): string[] {
  const decode = (encoded: string): string =>
    new TextDecoder().decode(Uint8Array.from(encoded.split('%').slice(1), (hex) => Number.parseInt(hex, 16)));
  const values = (headers.get('Warning') ?? '').split(/(?:^|, )\d{3} \S+ (?=")/).slice(1);
  return values.map((quoted) => quoted.slice(1, -1).replace(/(?:%[\da-f]{2})+/g, decode));
}
