import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { entriesIn } from '../../cli/import/entries.ts';
import { mapRulesOf } from '../../cli/import/map-rules.ts';
import { Omissions } from '../../cli/import/omissions.ts';
import { fc } from '../support/fast-check.ts';
import { outcomeOf } from '../support/import-files.ts';
import { withEmbeddedCluster } from '../support/processes/cluster.ts';
import { callCli } from '../support/processes/in-process-cli.ts';

const MAP = ['namespace=/x/{id}', 'data.note={note}'];
const NUMBERS = ['namespace=/x/{id}', 'data.note={note:number}'];
const columns = ['id', 'note'];
const MERGED = 'id\tnote\n0\tok\n1\t"Best in town\n2\tfine\n3\tsize 12"\n';
const TICKS = 'id,note,Timestamp\n1,a,638448966000000000\n';

/** Reads the content from pipes that deliver it whole, in single lines and in single bytes. */
async function read(content: string, map = MAP, options: Parameters<typeof outcomeOf>[2] = {}) {
  const outcome = await outcomeOf(content, map, options);
  assert.deepEqual(await outcomeOf(content.split(/(?<=\n)/), map, options), outcome);
  const bytes = [...Buffer.from(content)].map((byte) => Buffer.of(byte));
  assert.deepEqual(await outcomeOf(bytes, map, options), outcome);
  return outcome;
}

async function notesOf(...args: Parameters<typeof read>): Promise<unknown[]> {
  const { notes, warnings, error } = await read(...args);
  assert.deepEqual([error, warnings], ['', []], args[0]);
  return notes;
}

test('quotes that would merge rows stop the import before them', async () => {
  for (const format of [undefined, 'tsv'] as const) {
    const { notes, error } = await read(MERGED, MAP, { format });
    assert.deepEqual(notes, ['ok']);
    assert.match(error, /line 3, column 2 .*--format csv.*--format unquoted/);
  }
  assert.deepEqual(await notesOf(MERGED, MAP, { format: 'unquoted' }), ['ok', '"Best in town', 'fine', 'size 12"']);
  assert.equal((await notesOf(MERGED, MAP, { format: 'csv' })).length, 2);
  assert.match((await read(MERGED, ['namespace=/a', 'data.note={id}'])).error, /--format unquoted/);
});

test('the same bytes give the same events, warnings and error in chunks of any size', async () => {
  const lines = [
    ...['id,note', 'id;note', 'id\tnote', 'note', 'Title', '', 'sep=;', '"id","note"', '"a', 'b"', '--+--'],
    ...['1,a', '1,a,', '1;1,5', '1\t"a"', '1\t\\N', '1\ta\\nb', '1,"a" b', '1,1.234', '1,"2,5"', '1,NA', '"1","NA"'],
    ...['{"id":1}', '{"id":1,"note":"a\\\\n"}', '{"id":1,"note":"a\\\\"b"}', '[{"id":1,"note":2},'],
  ];
  const line = fc.tuple(fc.constantFrom(...lines), fc.constantFrom('\n', '\n', '\n', '\r\n', '\r', ''));
  const maps = fc.constantFrom(MAP, NUMBERS, ['namespace=/a', 'data.note={note}']);
  const flags = fc.constantFrom({}, {}, { columns }, { nullText: 'NA' }, { format: 'postgres' }, { storedLine: 4 });
  const isSame = async (parts, map, options) => void (await read(parts.flat().join(''), map, options));
  await fc.assert(fc.asyncProperty(fc.array(line, { maxLength: 6 }), maps, flags, isSame), { numRuns: 400 });
});

test('an open pipe gets each row at once', async () => {
  for (const [start, map] of [
    ['id,note\n1,1.234\n', NUMBERS],
    ['id\tnote\n1\t"C:\\new"\n', MAP],
    ['{"id":1,"note":"a\\\\nb"}\n', MAP],
  ] as const) {
    const chunks = new PassThrough();
    chunks.write(start);
    const options = { rules: mapRulesOf(map), isPlain: false };
    const blocks = entriesIn(
      { chunks, isFinished: async () => true },
      options,
      new Omissions(assert.fail),
      (row) => row,
    );
    assert.equal((await blocks.next()).value.length, 1);
    chunks.end();
  }
});

test('tabs have the quoting of CSV, and invalid quoting names the formats without it', async () => {
  const start = 'id\tnote\n1\t"Quoted"\n';
  assert.deepEqual(await notesOf(`${start}2\t"a\tb"\n3\t5" disk\n4\t"a\nb"\n`), ['Quoted', 'a\tb', '5" disk', 'a\nb']);
  for (const rest of ['2\t"a" b\n', '2\t"open\n']) {
    const { notes, error } = await read(start + rest);
    assert.deepEqual(notes, ['Quoted']);
    assert.match(error, /line 3.*--format unquoted.*--format postgres/);
  }
});

test("backslashes are literal, and only PostgreSQL's NULL or escaped JSON stops the import", async () => {
  const texts = ['C:\\new', 'two\\nlines', 'C:\\\\new', '\\bword\\b', '["a\\\\b"]'];
  for (const delimiter of ',;\t|') {
    const rows = (...notes: string[]) =>
      ['id|note', ...notes.map((note) => `1|${note}`), ''].join('\n').replaceAll('|', delimiter);
    assert.deepEqual(await notesOf(rows(...texts, '"\\N"')), [...texts, '\\N']);
    for (const [cell, value] of [
      ['\\N', null],
      ['["\\\\""]', '["\\""]'],
    ]) {
      const { notes, error } = await read(rows('a', cell));
      assert.deepEqual(notes, ['a']);
      assert.match(error, /line 3, column 2 .*--format postgres.*--format [ct]sv/);
      assert.deepEqual(await notesOf(rows('a\\nb', cell), MAP, { format: 'postgres' }), ['a\nb', value]);
      assert.deepEqual(await notesOf(rows(cell), MAP, { format: 'csv' }), [cell]);
    }
    assert.deepEqual(await notesOf(rows('\\N', 'C:\\new'), MAP, { nullText: '\\N' }), [null, 'C:\\new']);
  }
  assert.match((await read('id\tnote\tother\n1\ta\\nb\t\\N\n')).error, /column 3 .*--format postgres/);
  assert.deepEqual(await notesOf(texts.map((note) => `${JSON.stringify({ id: 1, note })}\n`).join('')), texts);
});

test('stored rows keep the reading that an earlier release chose for them', async () => {
  const escaped = 'id\tnote\n1\ta\\nb\n2\t\\N\n3\tc\\td\n';
  assert.deepEqual(await notesOf(escaped, MAP, { storedLine: 3 }), ['a\nb', null, 'c\td']);
  const json = '{"id":1,"note":"a\\\\nb"}\n{"id":2,"note":"\\\\""}\n';
  assert.deepEqual(await notesOf(json, MAP, { storedLine: 2 }), ['a\nb', '"']);
  assert.deepEqual(await notesOf('id,note\n1,1.234\n2,"2,5"\n', NUMBERS, { storedLine: 3 }), [1.234, 2.5]);
  assert.deepEqual(await notesOf('1,a;b\n', MAP, { columns, storedLine: 1 }), ['a;b']);
  assert.equal((await read(TICKS, MAP, { storedLine: 2 })).events[0]?.occurredAt, 638448966000);
});

test('two delimiters that fit every row stop the import', async () => {
  const content = 'A1;12,50\nA2;7,95\n';
  const { notes, error } = await read(content, MAP, { columns });
  assert.deepEqual(notes, []);
  assert.match(error, /--delimiter ',' or --delimiter ';'/);
  assert.deepEqual(await notesOf(content, MAP, { columns, delimiter: ';' }), ['12,50', '7,95']);
  assert.deepEqual(await notesOf('1,a;b\n2,c\n', MAP, { columns }), ['a;b', 'c']);
  assert.deepEqual(await notesOf('1,"a;b"\n', MAP, { columns }), ['a;b']);
});

test('ticks are not taken for nanoseconds', async () => {
  const line = '{"namespace":"/a","data":"{}","timestamp":"638448966000000000"}\n';
  for (const [content, map] of [
    [TICKS, MAP],
    [line, []],
  ] as [string, string[]][]) {
    assert.match((await read(content, map)).error, /1990-03-26.* --time-unit unix, or 2024-03-01.* --time-unit ticks/);
    const { events } = await read(content, map, { timeUnit: 'ticks' });
    assert.equal(events[0]?.occurredAt, Date.parse('2024-03-01T13:30Z'));
  }
  assert.equal((await read(TICKS, MAP, { timeUnit: 'unix' })).events[0]?.occurredAt, 638448966000);
});

test('1.234 has a decimal point, except beside semicolons or decimal commas', async () => {
  const start = 'id\tnote\n0\t5\n1\t1.234\n';
  assert.deepEqual(await notesOf(`${start}2\t99.95\n`, NUMBERS), [5, 1.234, 99.95]);
  assert.deepEqual(await notesOf('id;note\n1;1,5\n2;1.234,5\n3;2.5\n', NUMBERS), [1.5, 1234.5, 2.5]);
  assert.match((await read('id;note\n1;1.234\n', NUMBERS)).error, /line 2.*--decimal comma/);
  assert.match(
    (await read(`${start}2\t99,95\n`, NUMBERS)).error,
    /line 3: "1.234".*"99,95" in line 4.*--decimal comma/,
  );
});

test('a quoted null marker is text, unless the header is quoted too', async () => {
  assert.deepEqual(await notesOf('id,note\n1,"NA"\n2,NA\n3,\n', MAP, { nullText: 'NA' }), ['NA', null, null]);
  const quoted = '"id","note"\n"1","NA"\n';
  assert.deepEqual((await read(quoted, MAP, { nullText: 'NA' })).notes, [null]);
  assert.match((await read(`${quoted}"2",NA\n`, MAP, { nullText: 'NA' })).error, /--quoted-null text/);
  assert.deepEqual(await notesOf(`${quoted}"2",NA\n`, MAP, { nullText: 'NA', quotedNull: 'text' }), ['NA', null]);
});

test('ordinary CSV causes no warning', async () => {
  assert.deepEqual(await notesOf('id,note\n1,"a"\n2,\n3,""\n4,"b\nc, d"\n'), ['a', null, '', 'b\nc, d']);
  assert.deepEqual(await notesOf('id,note\n1,1.234\n', NUMBERS), [1.234]);
  assert.deepEqual(await notesOf('id\tnote\r\n1\t\r\n2\t"5"" disk"\r\n'), [null, '5" disk']);
});

test('SQL literals are read with --format quote, which a header of literals names', async () => {
  const rows = "1,'it''s'\n2,NULL\n3,'NULL'\n4,'a,\n\"b'\n5,''\n";
  const notes = ["it's", null, 'NULL', 'a,\n"b', ''];
  assert.match((await read(`'id','note'\n${rows}`)).error, /--format quote/);
  assert.deepEqual(await notesOf(`'id','note'\n${rows}`, MAP, { format: 'quote' }), notes);
  assert.deepEqual(await notesOf(rows, MAP, { columns, format: 'quote' }), notes);
  assert.match((await read("1,X'00'\n", MAP, { columns, format: 'quote' })).error, /line 1, column 2.*as text/);
  assert.deepEqual(await notesOf("1,'a'\n2,'tis\n", MAP, { columns }), ["'a'", "'tis"]);
});

test('without quotes, a carriage return ends a line only if it ends the first one', async () => {
  assert.deepEqual(await notesOf('id,note\n1,end\r\n2,b\n', MAP, { format: 'unquoted' }), ['end\r', 'b']);
  assert.deepEqual(await notesOf('1,a\r\n2,b', MAP, { columns, format: 'unquoted' }), ['a', 'b']);
});

test('a heading can contain a line break', async () => {
  for (const content of ['id,"Amount\n(EUR)",note\n1,5,a\n', 'Title\nid;note;"Amount\n(EUR)"\r\n1;a;5\r\n']) {
    assert.deepEqual((await read(content)).notes, ['a']);
    assert.deepEqual(await notesOf(content, [...MAP, 'tag={Amount (EUR)}']), ['a']);
  }
});

test('a repeated header with a byte order mark is never imported', async () => {
  const file = '\ufeff"id","note"\r\n"1","a"\r\n';
  assert.deepEqual(await notesOf(file + file), ['a', 'a']);
  assert.deepEqual(await notesOf('\ufeffnote\na\n'.repeat(2), ['namespace=/a', 'data.note={note}']), ['a', 'a']);
  assert.match((await read(`${file}\ufeffnote,id\n`)).error, /line 3: is a header/);
});

test('a cell with thousands of lines is read whole', async () => {
  const note = 'é\n\n'.repeat(2000);
  assert.deepEqual((await outcomeOf(`id,note\n1,"${note}"\n`, MAP)).notes, [note]);
});

test(
  'a stopped named import continues with the flag that it names',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const run = (stdin: string, map: readonly string[], flags: string) =>
      callCli(
        ['import', `--port=${cluster.node(1).port}`, ...map.map((rule) => `--map=${rule}`), ...flags.split(' ')],
        { stdin },
      );
    for (const [content, map, flags, flag, count] of [
      [MERGED, MAP, '--name quotes', '--format unquoted', 3],
      ['id|note\n0|a\n1|\\N\n2|a\\nb\\\\\n', MAP, '--name escapes', '--format postgres', 2],
      ['1\t12,50\n', MAP, '--name delimiter --columns id,note', '--delimiter tab', 1],
      [TICKS, MAP, '--name ticks', '--time-unit ticks', 1],
      ['id;note\n0;5\n1;1.234\n2;99,95\n', NUMBERS, '--name decimal', '--decimal comma', 2],
      ['"id","note"\n1,NA\n2,"NA"\n', MAP, '--name null --null NA', '--quoted-null text', 1],
    ] as const) {
      assert.match((await run(content, map, flags)).stderr, new RegExp(`error: .*${flag}`));
      const { stdout, stderr } = await run(content, map, `${flags} ${flag}`);
      assert.deepEqual([stdout.split(' ')[1], stderr], [String(count), '']);
    }
    // Rows that are already stored stop nothing.
    await run(MERGED, MAP, '--name stored --format csv');
    const { stdout, stderr } = await run(`${MERGED}4\tnew\n`, MAP, '--name stored');
    assert.match(stdout, /^Imported 1 event\b/);
    assert.equal(stderr, '');
    assert.match((await run('id,other\n', MAP, '--stream default')).stderr, /^no events were appended\nerror: line 1/);
    const late = await run('id,note\n1,a\n2\n', MAP, '--stream default');
    assert.match(late.stderr, /^1 event, up to line 2, was appended; .*--from-line\n/);
    const misread = await run('id\tnote\n1\tplain\n2\ta\\tb\n3\t\\N\n', MAP, '--stream default');
    assert.match(misread.stderr, /error: line 4.*may be NULL.*line 3 was misread, so first erase/);
  }),
);

test('a decimal comma stops the import at an ambiguous number, even after a row that ruled commas out', async () => {
  const start = 'id\tnote\n1\t1.5\n';
  assert.deepEqual(await notesOf(`${start}2\t1.234\n`, NUMBERS), [1.5, 1.234]);
  const { notes, error } = await read(`${start}2\t2,5\n3\t1.234\n`, NUMBERS);
  assert.deepEqual(notes, [1.5, 2.5]);
  assert.match(error, /line 4.*--decimal comma/);
});
