/** Tests docs/from, the migration guides for users of Flotilla's predecessors. */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { proto } from '../../../src/codecs/index.ts';
import { followPage } from '../../support/docs.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { COMMAND, ROOT } from '../../support/processes/command-process.ts';

const pristine = 'the guides print literal ids';
const PAGE = 'from/README.md';

for (const broker of ['flo', 'rusty-mom', 'eventrelay', 'eventflow'])
  test(
    `the commands in docs/${PAGE}#${broker} print the documented output`,
    withEmbeddedCluster({ nodes: 1, isSecure: broker === 'eventflow', pristine }, async (cluster, context) => {
      const folder = mkdtempSync(join(tmpdir(), 'flotilla-from-'));
      context.after(() => rmSync(folder, { recursive: true, force: true }));
      if (broker === 'eventflow') symlinkSync(cluster.key.path, join(folder, 'cluster.key'));
      await followPage(`${PAGE}#${broker}`, cluster.node(1), { folder, command: COMMAND });
    }),
  );

test('every gRPC method named in the migration guides exists', () => {
  const services: readonly { readonly fullName: string; readonly methods: object }[] = [
    proto.AccessServiceDefinition,
    proto.ChannelServiceDefinition,
    proto.EventServiceDefinition,
    proto.GroupServiceDefinition,
    proto.StreamServiceDefinition,
    proto.WebhookServiceDefinition,
  ];
  const calls = services.flatMap(({ fullName, methods }) =>
    Object.keys(methods).map((method) => `${fullName.split('.').at(-1)}/${method}`.toLowerCase()),
  );
  for (const [, call = ''] of readFileSync(join(ROOT, 'docs', PAGE), 'utf8').matchAll(/`(\w+Service\/\w+)`/g))
    assert.ok(calls.includes(call.toLowerCase()), `${PAGE} names ${call}`);
});
