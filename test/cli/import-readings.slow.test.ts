import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { entriesIn } from '../../cli/import/entries.ts';
import { mapRulesOf } from '../../cli/import/map-rules.ts';
import { Omissions } from '../../cli/import/omissions.ts';
import { LIMITS } from '../../src/base/index.ts';
import { outcomeOf } from '../support/import-files.ts';
import { withEmbeddedCluster } from '../support/processes/cluster.ts';
import { callCli } from '../support/processes/in-process-cli.ts';

const MAP = ['namespace=/x/{id}', 'data.note={note}'];
const NUMBERS = ['namespace=/x/{id}', 'data.note={note:number}'];
const columns = ['id', 'note'];
const MERGED = 'id\tnote\n0\tok\n1\t"Best in town\n2\tfine\n3\tsize 12"\n';
const TICKS = 'id,note,Timestamp\n1,a,638448966000000000\n';

/** Reads the content as a file, and as a pipe that delivers single lines. */
async function read(content: string, map = MAP, options: Parameters<typeof outcomeOf>[2] = {}) {
  const outcome = await outcomeOf(content, map, options);
  assert.deepEqual(await outcomeOf(content.split(/(?<=\n)/), map, options), outcome);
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
    assert.match(error, /line 3, column 2 .*--format csv.*"\\"Best in town" with --format unquoted/);
  }
  assert.deepEqual(await notesOf(MERGED, MAP, { format: 'unquoted' }), ['ok', '"Best in town', 'fine', 'size 12"']);
  assert.equal((await notesOf(MERGED, MAP, { format: 'csv' })).length, 2);
  assert.match((await read(MERGED, ['namespace=/a', 'data.note={id}'])).error, /--format unquoted/);
});

test('later rows decide whether a quoted cell between tabs causes a warning, a stop or nothing', async () => {
  const start = 'id\tnote\n1\t"Quoted"\n';
  const { notes, warnings } = await read(`${start}2\t"Again"\n`);
  assert.deepEqual([notes, warnings.length], [['Quoted', 'Again'], 1]);
  assert.match(String(warnings), /line 2.*--format unquoted/);
  for (const rest of ['2\t5" disk\n', '2\t"a" b\n', '2\t"open\n', '\tno id\n3\t5" disk\n']) {
    const stopped = await read(start + rest);
    assert.deepEqual(stopped.notes, [], rest);
    assert.match(stopped.error, /line 2.*--format unquoted/);
  }
  assert.deepEqual(await notesOf(`${start}2\t"a\tb"\n`), ['Quoted', 'a\tb']);
});

test("PostgreSQL's escapes are noticed with any delimiter", async () => {
  for (const delimiter of '|,;') {
    const content = 'id|note\n1|two\\nlines\n2|C:\\\\new\n'.replaceAll('|', delimiter);
    const { notes, error } = await read(content);
    assert.deepEqual(notes, []);
    assert.match(error, /line 2.*"two\\nlines" with --format csv, or "two<LF>lines" with --format postgres/);
    const all = await notesOf(`${content}3${delimiter}a\\${delimiter}b\n`, MAP, { format: 'postgres' });
    assert.deepEqual(all, ['two\nlines', 'C:\\new', `a${delimiter}b`]);
  }
  assert.deepEqual(await notesOf('id,note\n1,C:\\new\n2,C:\\Users\n'), ['C:\\new', 'C:\\Users']);
});

test('two delimiters that fit every row stop the import', async () => {
  const content = 'A1;12,50\nA2;7,95\n';
  const { notes, error } = await read(content, MAP, { columns });
  assert.deepEqual(notes, []);
  assert.match(error, /"A1;12" with --delimiter ','.*"A1" with --delimiter ';'/);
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
  assert.equal((await read(`${TICKS}2,b,1709299800000000000\n`)).events[0]?.occurredAt, 638448966000);
});

test('a number waits for evidence of its decimal mark, within a limit', async () => {
  const start = 'id\tnote\n0\t5\n1\t1.234\n';
  assert.deepEqual((await read(`${start}2\t99,95\n`, NUMBERS)).notes, [5]);
  assert.deepEqual(await notesOf(`${start}2\t99.95\n`, NUMBERS), [5, 1.234, 99.95]);
  const filler = '2\t7\n'.repeat(LIMITS.importLookAheadEvents);
  const { notes, warnings, error } = await outcomeOf([start, filler, '3\t99,95\n'], NUMBERS);
  assert.equal(notes.length, LIMITS.importLookAheadEvents + 2);
  assert.match(String(warnings), /line 3.*--decimal comma/);
  assert.match(error, /Line 3 is already imported.*another --name/);
});

test('an idle pipe releases the rows that wait for evidence', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const chunks = new PassThrough();
  chunks.write('id,note\n1,1.234\n');
  const options = { rules: mapRulesOf(NUMBERS), isPlain: false };
  const blocks = entriesIn({ chunks, isFinished: async () => true }, options, new Omissions(assert.fail), (row) => row);
  const first = blocks.next();
  assert.equal(await Promise.race([first, turn('held')]), 'held');
  context.mock.timers.tick(5000);
  assert.equal((await first).value.length, 1);
  chunks.end('2,5\n');
  assert.equal((await blocks.next()).value[0].line, 3);
});

test('a quoted null marker is text, unless the header is quoted too', async () => {
  const { notes, warnings } = await read('id,note\n1,"NA"\n2,NA\n3,\n', MAP, { nullText: 'NA' });
  assert.deepEqual(notes, ['NA', null, null]);
  assert.match(String(warnings), /^line 4.*an empty cell is NULL/);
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

test('paths, word boundaries and quoted backslashes in CSV and JSON cause no warning', async () => {
  const notes = ['C:\\new', '\\\\nas\\temp\\report.txt', 'saved to D:\\temp', '\\bword\\b'];
  const rows = notes.map((note) => `1,${note}\n`).join('');
  assert.deepEqual(await notesOf(`id,note\n${rows}2,"[""a\\\\\\\\b\\\\n""]"\n3,"a\\\\d\\n"\n`), [
    ...notes,
    '["a\\\\\\\\b\\\\n"]',
    'a\\\\d\\n',
  ]);
  assert.deepEqual(await notesOf(notes.map((note) => `${JSON.stringify({ id: 1, note })}\n`).join('')), notes);
  // They do not outweigh the evidence of other rows.
  assert.match((await read(`id,note\n${rows}2,two\\nlines\n3,C:\\\\new\n`)).error, /line 2.*--format postgres/);
  for (const note of ['Q:\\nWhy', 'plan B:\\nwait', 'C:\\\\new'])
    assert.match(String((await read(`id,note\n1,${note}\n`)).warnings), /--format postgres/);
});

test("backslashes do not stop a spreadsheet's CSV", async () => {
  const { notes, error } = await read('id;note\r\n1;a\\\\d\\n\r\n');
  assert.deepEqual([notes, error], [['a\\\\d\\n'], '']);
});

test('SQL literals stop the import, unless another row is plain CSV', async () => {
  const rows = "1,'it''s'\n2,NULL\n3,'NULL'\n4,'a,\n\"b'\n5,''\n";
  for (const [content, options] of [
    [rows, { columns }],
    [`'id','note'\n${rows}`, {}],
  ] as const) {
    const { notes, error } = await read(content, MAP, options);
    assert.deepEqual(notes, []);
    assert.match(error, /--format quote/);
    const all = await notesOf(content, MAP, { format: 'quote', ...options });
    assert.deepEqual(all, ["it's", null, 'NULL', 'a,\n"b', '']);
  }
  assert.match((await read("1,X'00'\n", MAP, { columns, format: 'quote' })).error, /line 1, column 2.*as text/);
  assert.deepEqual(await notesOf("1,'a'\n2,b\n", MAP, { columns }), ["'a'", 'b']);
  assert.deepEqual(await notesOf("1,'tis\n2,b\n", MAP, { columns }), ["'tis", 'b']);
  assert.deepEqual(await notesOf("id,note\n1,'a'\n"), ["'a'"]);
  const far = await outcomeOf(["1,'tis\n", '2,b\n'.repeat(LIMITS.importLookAheadEvents), "3,c\n4,dogs'\n"], MAP, {
    columns,
  });
  assert.deepEqual([far.error, far.warnings], ['', []]);
});

test('a carriage return at the end of only some lines is reported', async () => {
  const content = 'id,note\n1,end\r\n2,b\n';
  assert.match(String((await read(content)).warnings), /line 2.*--format unquoted/);
  assert.deepEqual(await notesOf(content, MAP, { format: 'unquoted' }), ['end\r', 'b']);
  assert.match(String((await read('1,end\r\n2,b\n', MAP, { columns })).warnings), /line 2.*carriage return/);
  assert.deepEqual(await notesOf('1,a\r\n2,b', MAP, { columns }), ['a', 'b']);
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
      ['id|note\n0|a\n1|\n2|a\\nb\\\\\n', MAP, '--name escapes', '--format postgres', 2],
      ['1\t12,50\n', MAP, '--name delimiter --columns id,note', '--delimiter tab', 1],
      [TICKS, MAP, '--name ticks', '--time-unit ticks', 1],
      ['id\tnote\n0\t5\n1\t1.234\n2\t99,95\n', NUMBERS, '--name decimal', '--decimal comma', 2],
      ['"id","note"\n1,NA\n2,"NA"\n', MAP, '--name null --null NA', '--quoted-null text', 1],
    ] as const) {
      assert.match((await run(content, map, flags)).stderr, new RegExp(`error: .*${flag}`));
      const { stdout, stderr } = await run(content, map, `${flags} ${flag}`);
      assert.deepEqual([stdout.split(' ')[1], stderr], [String(count), '']);
    }
    // An ambiguity in rows that are already stored is only reported.
    await run(MERGED, MAP, '--name stored --format csv');
    const { stdout, stderr } = await run(`${MERGED}4\tnew\n`, MAP, '--name stored');
    assert.match(stdout, /^Imported 1 events/);
    assert.match(stderr, /^warning: line 3/);
  }),
);

test('a decimal comma stops the import at an ambiguous number, even after a row that ruled commas out', async () => {
  const start = 'id\tnote\n1\t1.5\n';
  assert.deepEqual(await notesOf(`${start}2\t1.234\n`, NUMBERS), [1.5, 1.234]);
  const { notes, error } = await read(`${start}2\t2,5\n3\t1.234\n`, NUMBERS);
  assert.deepEqual(notes, [1.5, 2.5]);
  assert.match(error, /line 4.*--decimal comma/);
});
