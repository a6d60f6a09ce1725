import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));

/** A page of the manual, optionally with one of its headings, as in `"Quarantined data" in docs/…/recovery.md`. */
const MENTION = /(?:"([^"\n]+)" in )?(?<![\w/])(docs\/[\w/.-]+?\.md)/g;

/** Lists the pages and headings that src/, cli/ and proto/ name, but that an installation of Flotilla lacks. */
export function missingPages(installation: string): string[] {
  const mentions = ['src', 'cli', 'proto']
    .flatMap((folder) => readdirSync(join(ROOT, folder), { recursive: true }).map((path) => `${folder}/${path}`))
    .filter((path) => /\.(ts|cjs|proto)$/.test(path))
    .flatMap((path) => [...readFileSync(join(ROOT, path), 'utf8').matchAll(MENTION)].map((match) => ({ path, match })));
  assert.ok(mentions.some(({ match }) => match[2]?.startsWith('docs/operations/')));
  return mentions.flatMap(({ path, match: [mention, heading, page = ''] }) => {
    const file = join(installation, page);
    const exists = existsSync(file) && (!heading || readFileSync(file, 'utf8').includes(`# ${heading}\n`));
    return exists ? [] : `${path}: ${mention}`;
  });
}
