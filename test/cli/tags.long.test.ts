import assert from 'node:assert/strict';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { firstBatchId } from '../support/ids.ts';
import { type Cluster, withEmbeddedCluster } from '../support/processes/cluster.ts';
import { flotilla } from '../support/processes/command-process.ts';

const QUERY = '[{"tags":["b"]},{"glob":"/3"}]';

/** Returns the namespace and tags of each event in JSON lines. */
function eventsIn(lines: string): string[] {
  const events = lines.split('\n').flatMap((line) => (line.includes('"namespace"') ? [JSON.parse(line)] : []));
  return events.map(({ namespace, tags = [] }) => `${namespace} ${tags}`);
}

function runnerOf(cluster: Cluster) {
  return async (line: string, { code = 0, stdin = '' } = {}): Promise<string> => {
    const result = await cluster.command(cluster.node(1), line.split(' '), {
      input: stdin,
      cwd: dirname(cluster.dataDir),
    });
    assert.equal(result.code, code, `${line}: ${result.stderr}`);
    return code === 0 ? result.stdout : result.stderr;
  };
}

test(
  'produce, consume, channels and consumer groups take tags and queries',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const run = runnerOf(cluster);
    await run('produce -n /1 --tag b --tag a --if-none-tag a');
    await run('produce --ndjson --tag a', { stdin: '{"namespace":"/2","tags":["c"]}\n' });
    await run(`produce -n /3 --if-none-tag b --after ${firstBatchId(1)}`);
    assert.match(await run('produce -n /4 --if-none-tag none --if-none-tag c', { code: 5 }), /in \/2 violates/);
    assert.match(await run(`produce -n /4 --if-none-of ${QUERY}`, { code: 5 }), /in \/3 violates/);
    for (const [line, message] of [
      [`produce -n /4 --tag ${'x'.repeat(257)}`, /--tag.*longer than 256 bytes/],
      ['produce -n /4 --if-none-tag a\tb', /--if-none-tag.*control character/],
      ['produce -n /4 --if-none-of [{}]', /--if-none-of.*an item needs/],
      ['consume --any-of [{"tags":[]}]', /--any-of.*must not be empty/],
    ] as const)
      assert.match(await run(line, { code: 2 }), message);

    assert.deepEqual(eventsIn(await run('consume --json')), ['/1 a,b', '/2 a,c', '/3 ']);
    assert.match(await run('consume --tag a --tag c'), /^\nEventId: \d+\nNamespace: \/2\nTags: a, c\n/);
    assert.match(await run(`get ${firstBatchId(1)}`), /Tags: a, b\n/);
    assert.deepEqual(eventsIn(await run('consume --json -g tagged --tag c -l 1')), ['/2 a,c']);
    assert.match(await run('group show tagged'), /--tag 'c'/);
    await run(`channel create query --any-of ${QUERY}`);
    assert.match(await run('channel list'), /--any-of/);
    assert.deepEqual(eventsIn(await run('consume --json --channel query')), ['/1 a,b', '/3 ']);
  }),
);

test(
  'tags and stored queries survive export and import, backup and restore, and salvage',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const run = runnerOf(cluster);
    const cwd = dirname(cluster.dataDir);
    const client = cluster.client({ compression: true });
    await client.append([{ namespace: '/1', tags: ['a', 'b'], data: 'text '.repeat(2000) }]);
    await client.append([{ namespace: '/2', tags: ['a'] }, { namespace: '/3' }]);
    await client.channel('tagged').create({ tags: ['b'] });
    const all = ['/1 a,b', '/2 a', '/3 '];
    const stored = async (stream: string, options = {}): Promise<string[]> =>
      (await Array.fromAsync(cluster.client({ stream }).read(options))).map(
        ({ namespace, tags }) => `${namespace} ${tags}`,
      );

    const exported = await run('export');
    assert.deepEqual(eventsIn(await run('export --tag b')), ['/1 a,b']);
    for (const stream of ['whole', 'part']) await client.createStream(stream);
    await run('import - --stream whole', { stdin: exported });
    await run(`import - --stream part --any-of ${QUERY}`, { stdin: exported });
    assert.deepEqual([await stored('whole'), await stored('part')], [all, ['/1 a,b', '/3 ']]);

    await run('backup backup');
    await run('restore backup --into restored');
    assert.deepEqual(await stored('restored', { tags: ['a'] }), all.slice(0, 2));
    assert.deepEqual(await stored('restored', { channel: 'tagged' }), all.slice(0, 1));

    await cluster.node(1).kill('SIGTERM');
    assert.deepEqual(eventsIn((await flotilla(['salvage', '-d', cluster.dataDir])).stdout), all);
    assert.equal((await flotilla(['salvage', '-d', cluster.dataDir, '--backup', join(cwd, 'salvaged')])).code, 0);
    await cluster.start();
    await run('restore salvaged --into salvaged');
    assert.deepEqual(await stored('salvaged', { tags: ['a'] }), all.slice(0, 2));
  }),
);
