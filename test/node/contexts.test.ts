import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseContexts, withCurrentContext } from '../../src/node/config/contexts.ts';

test('parses contexts and their options', () => {
  const { current, byName } = parseContexts(
    'current-context: a\ncontexts:\n  a: { host: node1, port: 3001 }\n  b: {}\n',
  );
  assert.equal(current, 'a');
  assert.deepEqual(
    [...byName].map(([name, context]) => [name, Object.fromEntries(context)]),
    [
      ['a', { host: 'node1', port: '3001' }],
      ['b', {}],
    ],
  );
  assert.equal(parseContexts('').byName.size, 0);
});

test('errors name the invalid setting but not its value, which may be a secret', () => {
  const wrong: Readonly<Record<string, RegExp>> = {
    'contexts:\n  a: { key: SECRET }': /^contexts\.a has the unknown setting "key"; valid settings: host, port,/,
    'contexts:\n  a: { api-key: [SECRET] }': /^contexts\.a\.api-key must be a single value$/,
    'contexts:\n  a: SECRET': /^contexts\.a must be a list of "key: value" lines$/,
    'contexts:\n  a: }SECRET': /^line 2 is not valid YAML \([A-Z_]+\)$/,
    SECRET: /^it has no "contexts:"$/,
    'current-context: SECRET': /^current-context does not name a defined context$/,
    'context: {}': /^the file has the unknown setting "context"; valid settings: current-context, contexts$/,
  };
  for (const [text, message] of Object.entries(wrong))
    assert.throws(
      () => parseContexts(text),
      (error: Error) => {
        assert.match(error.message, message);
        assert.doesNotMatch(error.message, /SECRET/);
        return true;
      },
    );
});

test('switching the current context leaves the rest of the file unchanged', () => {
  const text = '# Mine.\ncurrent-context: a\ncontexts:\n  a: { host: x } # Old.\n  b:\n    host: y\n';
  assert.equal(withCurrentContext(text, 'b'), text.replace('current-context: a', 'current-context: b'));
  assert.equal(parseContexts(withCurrentContext('contexts:\n  b: {}\n', 'b')).current, 'b');
});
