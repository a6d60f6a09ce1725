/** An index of format 2 is deleted, and the one that is built from the log gives the same answers. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { EmbeddedNode } from '../support/processes/embedded-node.ts';
import { freePort } from '../support/processes/free-ports.ts';
import { until } from '../support/until.ts';
import { assertDerivedAgain } from './derived.ts';
import { assertStream, expectedOf } from './expected.ts';
import { filesIn, Unpacked } from './fixtures.ts';
import { assertTaggedAgain } from './tagged.ts';

for (const name of ['1e824f7/indexed', 'd3fca2f/indexed', '68dee4a/converting'])
  test(`no file remains of the index of the fixture ${name}`, async (context) => {
    const { streams, derived, tagged } = expectedOf(name);
    const fixture = new Unpacked(context, name);
    const folder = join(fixture.dataDir, 'node-1/groups/1/index');
    const old = filesIn(folder);
    assert.ok(Object.keys(old).some((file) => file.endsWith('.run')));
    fixture.addNode(await freePort(), ['--segment-bytes', '1MiB'], EmbeddedNode);
    await fixture.start();
    const client = fixture.client();
    await assertStream(client, streams['default']);
    await assertDerivedAgain(client, derived['default']);
    if (tagged !== undefined) await assertTaggedAgain(client, tagged['default']);
    await until('a new run is stored', () => readdirSync(folder).some((file) => file.endsWith('.manifest')));
    await fixture.stop();
    const files = filesIn(folder);
    const isOld = (file: string): boolean => /\.(run|staged)/.test(file) || files[file] === old[file];
    assert.deepEqual(Object.keys(files).filter(isOld), []);
  });
