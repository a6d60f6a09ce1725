import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { OPTION_NAMES, optionOf } from '../../src/node/config/index.js';

test('docs/operating.md lists every supported option with its flag, default and meaning', () => {
  const page = readFileSync(new URL('../../docs/operating.md', import.meta.url), 'utf8');
  const rows = page.split('\n').filter((line) => /^\| `(-.|--)/.test(line));
  const expected = OPTION_NAMES.map((name) => {
    const { short, argument = '', defaultInWords, default: shown = defaultInWords, summary } = optionOf(name);
    const flag = `${short === undefined ? '' : `-${short}, `}--${name} ${argument.replace('|', ' or ')}`.trimEnd();
    return `| \`${flag}\` | ${shown === undefined ? '' : `\`${shown}\``} | ${summary} |`;
  });
  assert.deepEqual(rows, expected);
});
