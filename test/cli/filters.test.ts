import assert from 'node:assert/strict';
import { test } from 'node:test';
import { packBody } from '../../src/codecs/index.ts';
import type { NewEvent } from '../../src/event/index.ts';
import { FakeLog } from '../support/fakes/fake-log.ts';
import { FakeNode } from '../support/fakes/fake-node.ts';
import { callCli } from '../support/processes/in-process-cli.ts';

test('consume and export print only the events that match every part of the filter', async (context) => {
  const placed = (total: number): NewEvent => ({
    namespace: `/orders/${total}`,
    type: total > 5 ? 'large' : 'small',
    data: Buffer.from(JSON.stringify({ total })),
  });
  const log = new FakeLog();
  const node = await new FakeNode(1, log).start();
  context.after(() => node.kill());
  const at = (...args: string[]): string[] => ['-H', '127.0.0.1', '-p', String(node.port), ...args];
  log.append(packBody([1, 5, 7, 9].map(placed)), 1);
  const select = ['-n', '/none', '-n', '/ORDERS/**', '--ignore-case', '--exclude', '/orders/5', '--type', 'small'];
  const runs = [
    callCli(at('consume', '--json', ...select)),
    callCli(at('export', ...select, '--type', 'large', '--where', 'data.total < 9')),
  ];
  const namespaces = (await Promise.all(runs)).map(({ stdout, stderr }) => {
    assert.equal(stderr, '');
    return stdout
      .trimEnd()
      .split('\n')
      .map((line) => (JSON.parse(line) as NewEvent).namespace);
  });
  assert.deepEqual(namespaces, [['/orders/1'], ['/orders/1', '/orders/7']]);

  const wrong = await callCli(at('consume', '--where', 'total = 1'));
  assert.deepEqual([wrong.code, wrong.stdout], [2, '']);
  assert.match(wrong.stderr, /^error: option '--where <term>': where\[0\]: the field "total" is unknown/);
});
