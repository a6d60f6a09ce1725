import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { brokenLinks } from '../../scripts/site/broken-links.ts';

const SCRIPT = fileURLToPath(new URL('../../scripts/check-links.ts', import.meta.url));

test('the link check reports missing files and headings, and accepts valid links', (context) => {
  const root = mkdtempSync(join(tmpdir(), 'flotilla-links-'));
  context.after(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, 'docs'));
  writeFileSync(join(root, 'docs/a.md'), '# The `get` call\n\n[up](../README.md)\n\n```sh\n# comment\n[x](y)\n```\n');
  writeFileSync(join(root, 'README.md'), '[a](docs/a.md#the-get-call) [b](docs/a.md#comment) [c](c.md) [d](#d)');
  writeFileSync(join(root, 'source.ts'), '// See docs/a.md and docs/moved.md.');
  writeFileSync(join(root, 'released-addresses.txt'), 'docs/a.md#the-get-call\ndocs/a.md#renamed\ndocs/merged.md\n');

  const { status, stderr } = spawnSync(process.execPath, [SCRIPT, root], { encoding: 'utf8' });
  assert.deepEqual(stderr.trim().split('\n'), [
    'README.md: docs/a.md#comment: heading not found',
    'README.md: c.md: file not found',
    'README.md: #d: heading not found',
    'released-addresses.txt: docs/a.md#renamed: heading not found',
    'released-addresses.txt: docs/merged.md: file not found',
    'source.ts: docs/moved.md: file not found',
  ]);
  assert.equal(status, 1);
});

test("the site's link check reports missing files and anchors, and resources from other hosts", (context) => {
  const site = mkdtempSync(join(tmpdir(), 'flotilla-links-'));
  context.after(() => rmSync(site, { recursive: true }));
  const links = ['/docs/', 'a.html#top', 'a.html#gone', 'b.html', '/a.html', 'https://example.com/'];
  writeFileSync(join(site, 'index.html'), links.map((link) => `<a class="x" href="${link}">`).join(''));
  writeFileSync(join(site, 'a.html'), '<h1 id="top"><img src="data:,"><script src="//example.com/x.js">');

  assert.deepEqual(brokenLinks(site, '/docs/').sort(), [
    '/docs/a.html: //example.com/x.js: loaded from another host',
    '/docs/index.html: /a.html: file not found',
    '/docs/index.html: a.html#gone: anchor not found',
    '/docs/index.html: b.html: file not found',
  ]);
});
