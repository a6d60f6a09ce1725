import { KEY_KINDS, keyOf, textOf } from './keys.ts';

/*
 * A bulk import names a different aggregate in each event, so a component key per id would double its postings. If many
 * names of a record differ only in one id, they share a template key instead: the name with a zero byte for the id. To
 * find an id, a query fills it into each template and looks up the resulting name.
 */

export const TEMPLATE_PREFIX = String.fromCharCode(KEY_KINDS.template);

const SLASH = 0x2f;
const ZERO = 0x30;
/** Words, an id as component-keys.ts defines it, and more words. Any other digit could make templates numerous. */
const ONE_ID = /^(\D*[^/\d]\/)(?:\d|[^/\d]+\d[^/\d]*\d)[^/]*((?:\/\D*)?)$/;

export function templateKeyOf(namespace: string): string | undefined {
  const match = ONE_ID.exec(namespace);
  return match === null ? undefined : keyOf(`${TEMPLATE_PREFIX}${match[1]}\0${match[2]}`);
}

/** Returns a cheap test that recognizes the names of a template whose id has two digits. */
export function nameTestOf(templateKey: string): (namespace: string) => boolean {
  const [head = '', tail = ''] = textOf(templateKey).slice(1).split('\0');
  return (namespace) => {
    const end = namespace.length - tail.length;
    for (let at = 0; at < tail.length; at++) if (namespace.charCodeAt(end + at) !== tail.charCodeAt(at)) return false;
    let digits = 0;
    for (let at = head.length; at < end; at++) {
      const unit = namespace.charCodeAt(at);
      if (unit === SLASH) return false;
      if ((unit - ZERO) >>> 0 < 10) digits++;
    }
    return digits > 1 && namespace.startsWith(head);
  };
}

/** The position of the id among the non-empty components. */
export function idPositionIn(templateKey: string): number {
  return templateKey.slice(1).split('/').filter(Boolean).indexOf('\0');
}

export function namespaceKeyFrom(templateKey: string, id: string): string {
  return templateKey.slice(1).split('\0').join(keyOf(id));
}
