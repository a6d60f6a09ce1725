import assert from 'node:assert/strict';
import { appendFileSync, closeSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import { scratchDirectory } from '../storage/fixture.ts';
import { textsOf } from '../support/in-memory.ts';
import { runCliWith } from '../support/processes/cli.ts';
import { Cluster } from '../support/processes/cluster.ts';
import { callCli } from '../support/processes/in-process-cli.ts';

const cluster = await Cluster.plan({ nodes: 1, isEmbedded: true });
after(() => cluster.close());
await cluster.start();
const client = cluster.client();

const NUMBER = '--map data.n={n:number}';
const DATE = '--map occurredAt={n} --time-zone UTC';
let files = 0;

/** A file whose events get a separate namespace. */
async function fileOf(context: TestContext, content: string | Buffer) {
  const glob = `/file-${++files}`;
  const path = join(await scratchDirectory(context), 'input');
  writeFileSync(path, content);
  const command = (flags: string) => [
    'import',
    `--port=${cluster.node(1).port}`,
    `--map=namespace=${glob}`,
    ...flags.split(' '),
  ];
  return {
    path,
    command,
    run: (flags: string) => callCli([...command(flags), path]),
    events: () => Array.fromAsync(client.read({ glob })),
    numbers: async () => (await textsOf(client.read({ glob }))).map((text) => JSON.parse(text).n),
  };
}

test('1.234 is not stored if the file has a decimal comma', async (context) => {
  for (const [content, flags] of [
    ['id\tn\n1\t1.234\n2\t99,95\n', NUMBER],
    ['id\tn\n1\t1.234\n2\t99,95', `${NUMBER} --name unterminated`],
    ['id,n\n1,1.234\n2,"1,234"\n', NUMBER],
    ['id|n\n1|1.234\n2|1.234.567\n', `${NUMBER} --format postgres`],
    ["1,'1.234'\n2,'99,95'\n", `${NUMBER} --format quote --columns id,n`],
    ['n\tprice\n1.234\t5\n7\t99,95\n', `${NUMBER} --map data.price={price:number}`],
    ['{"n":"1.234"}\n{"other":1,"n":"99,95"}\n', NUMBER],
    ['id\tcell\n1\t{"n":"1.234"}\n2\t{"n":"99,95"}\n', '--map data.n={cell.n:number}'],
  ] as const) {
    const file = await fileOf(context, content);
    assert.match((await file.run(flags)).stderr, /error: line \d: "1.234" has two meanings.*--decimal comma/, content);
    assert.deepEqual(await file.numbers(), [], content);
    assert.equal((await file.run(`${flags} --decimal comma`)).code, 0, content);
    assert.equal((await file.numbers())[0], 1234, content);
  }
});

test('1.234 has a decimal point if no number contradicts that', async (context) => {
  const table = await fileOf(context, 'n\tnote\n1.234\t1,5\n1,234.5\ta\n2.345\tb');
  const { stderr } = await table.run(`${NUMBER} --map data.note={note}`);
  assert.equal(stderr, 'warning: line 4 has no line break; check that the input is not cut off\n');
  assert.deepEqual(await table.numbers(), [1.234, 1234.5, 2.345]);
  const json = await fileOf(context, '{"n":1.234}\n{"n":"99,95"}\n');
  await json.run(NUMBER);
  assert.deepEqual(await json.numbers(), [1.234, 99.95]);
  const mixed = await fileOf(context, 'n\tprice\n1.234\t99,95\n');
  await mixed.run('--map data.n={n:json} --map data.price={price:number}');
  assert.deepEqual(await mixed.numbers(), [1.234]);
});

test('a bad row does not hide a decimal comma', async (context) => {
  for (const between of ['2', '2\tmany', '2\t\\N', '\t5']) {
    const file = await fileOf(context, `id\tn\n1\t1.234\n${between}\n3\t99,95\n`);
    assert.match((await file.run(NUMBER)).stderr, /"99,95" in line 4/);
    assert.deepEqual(await file.numbers(), []);
  }
  for (const between of ['M\xfcller\t5', '"open\t5']) {
    const file = await fileOf(context, Buffer.from(`id\tn\n1\t1.234\n${between}\n3\t99,95\n`, 'latin1'));
    assert.match((await file.run(NUMBER)).stderr, /error: line 3/);
    assert.deepEqual(await file.numbers(), []);
  }
  const harmless = await fileOf(context, 'id\tn\n1\t1.234\n2\tmany\n');
  assert.match((await harmless.run(NUMBER)).stderr, /error: line 3.*is not a number/);
  assert.deepEqual(await harmless.numbers(), [1.234]);
});

test('a resumed import looks ahead from its first new number', async (context) => {
  const file = await fileOf(context, 'id\tn\n1\t5\n');
  await file.run(`${NUMBER} --name growing`);
  appendFileSync(file.path, '2\t1.234\n3\t99,95\n');
  assert.match((await file.run(`${NUMBER} --name growing --dry-run`)).stderr, /error: line 3: "1.234"/);
  assert.match((await file.run(`${NUMBER} --name growing`)).stderr, /error: line 3: "1.234"/);
  await file.run(`${NUMBER} --name growing --decimal comma`);
  assert.deepEqual(await file.numbers(), [5, 1234, 99.95]);
});

test('the rows before --from-line count as evidence, unless a flag states the mark', async (context) => {
  for (const content of ['id\tn\n1\t99,95\n2\t1.234\n', '{"n":"99,95"}\nnot JSON\n{"n":"1.234"}\n']) {
    const file = await fileOf(context, content);
    const flags = `${NUMBER} --from-line 3`;
    assert.match((await file.run(flags)).stderr, /error: line 3: "1.234"/);
    assert.match((await callCli(file.command(flags), { stdin: content })).stderr, /error: line 3: "1.234"/);
    await file.run(`${flags} --decimal point`);
    assert.deepEqual(await file.numbers(), [1.234]);
  }
});

test('a large file is searched to its end, also as stdin', async (context) => {
  const rows = `id\tn\n1\t1.234\n${`${'x'.repeat(1000)}\t5\n`.repeat(3000)}`;
  for (const [last, numbers] of [
    ['99,95', 0],
    ['99.95', 3002],
  ] as const) {
    const file = await fileOf(context, `${rows}2\t${last}\n`);
    const stdin = openSync(file.path, 'r');
    const { code } = await runCliWith([stdin, 'ignore', 'pipe'], file.command(NUMBER));
    closeSync(stdin);
    assert.deepEqual([code === 0, (await file.numbers()).length], [numbers > 0, numbers]);
  }
});

test('only an import from a pipe reports that earlier rows may be wrong', async (context) => {
  const stdin = 'id\tn\n1\t1.234\n2\t99,95\n';
  const file = await fileOf(context, stdin);
  assert.doesNotMatch((await file.run(NUMBER)).stderr, /already read/);
  assert.match((await callCli(file.command(NUMBER), { stdin })).stderr, /before line 3 were already read; erase/);
});

test('nothing ambiguous is stored under a flag that the file contradicts', async (context) => {
  const numbers = await fileOf(context, 'id\tn\n1\t1,234\n2\t99,95\n');
  assert.match((await numbers.run(`${NUMBER} --decimal point`)).stderr, /line 3 contradicts --decimal point/);
  assert.deepEqual(await numbers.numbers(), []);
  const dates = await fileOf(context, 'id,n\n1,01/02/2024\n2,13/02/2024\n');
  assert.match((await dates.run(DATE)).stderr, /line 2.*add --date-order/);
  assert.match((await dates.run(`${DATE} --date-order mdy`)).stderr, /line 3 contradicts --date-order mdy/);
  await dates.run(`${DATE} --date-order dmy`);
  assert.deepEqual(
    (await dates.events()).map(({ occurredAt }) => occurredAt),
    [new Date('2024-02-01'), new Date('2024-02-13')],
  );
});

test('a delay is read like any other number', async (context) => {
  const file = await fileOf(context, 'id;n\n1;60.000\n');
  assert.match((await file.run('--map delayMs={n} --dry-run')).stderr, /or 60000 with --decimal comma/);
});
