import assert from 'node:assert/strict';
import { test } from 'node:test';
import { cellsOf, parsedCells } from '../../cli/import/csv-cells.ts';
import { mapRulesOf } from '../../cli/import/map-rules.ts';
import { Omissions } from '../../cli/import/omissions.ts';
import { timeOf } from '../../cli/import/times.ts';
import { TimeZone } from '../../src/codecs/index.ts';
import { fc } from '../support/fast-check.ts';
import { entriesOf, outcomeOf } from '../support/import-files.ts';

async function eventsOf(...args: Parameters<typeof entriesOf>) {
  const events = [];
  for await (const entries of entriesOf(...args))
    for (const { event } of entries) events.push({ ...event, data: Buffer.from(event.data).toString() });
  return events;
}

const textsOf = async (...args: Parameters<typeof entriesOf>): Promise<string[]> =>
  (await eventsOf(...args)).map(({ namespace, data }) => `${namespace} ${data}`);

const MAP = ['namespace=/{order_id}', 'data={note}'];

test('a table gives the same events however it was saved, and wherever its chunks end', async () => {
  const plain = 'order_id,note\n1,"5 €, net"\n2,b\n';
  const expected = ['/1 5 €, net', '/2 b'];
  for (const content of [
    plain.trimEnd(),
    plain.replaceAll('\n', '\r'),
    'order_id,note\n1,"5 €, net",\n2,b,\n',
    `\ufeff${plain.replaceAll('\n', '\r\n')}`,
    Buffer.from(`\ufeff${plain.replaceAll('\n', '\r\n')}`, 'utf16le'),
    'Orders, March;;\n;;\n Order ID ;NOTE;\n1;5 €, net;\n;;\n\n2;b;\n',
    'sep=:\norder_id:note\n1:5 €, net\n2:b\n',
    'note\torderId\n5 €, net\t1\nnote\torderId\nb\t2\n',
    'order_id|note\n1|5 €, net\n2|b\n(2 rows)\n',
    'order_id, note\n1, "5 €, net"\n2, b\n',
    '{"order_id":1,"note":"5 €, net"}\n\n{"note":"b","order_id":"2"}\n',
  ]) {
    assert.deepEqual(await textsOf(content, MAP), expected, String(content));
    const bytes = [...Buffer.from(content)].map((byte) => Buffer.of(byte));
    assert.deepEqual(await textsOf(bytes, MAP), expected, String(content));
  }
  const legacy = Buffer.from(plain.replace('€', '\x80'), 'latin1');
  assert.deepEqual(await textsOf(legacy, MAP, { encoding: 'windows-1252' }), expected);
  await assert.rejects(textsOf(legacy, MAP), /line 2: is not UTF-8.*--encoding/);
  assert.deepEqual(await textsOf('order_id,note\r\n1,"a\r\n\n""b"""\r\n2,5" disk\r\n', MAP), [
    '/1 a\r\n\n"b"',
    '/2 5" disk',
  ]);
});

test('the fast path splits a row as the CSV parser does', async () => {
  const dialect = { delimiter: ',', isPadded: false };
  const rows = fc.array(fc.constantFrom('"', '""', ',', 'a', ' ', 'é', '\r', '","')).map((parts) => parts.join(''));
  const isSame = (row: string): void => assert.deepEqual(cellsOf(row, dialect), parsedCells(row, dialect));
  await fc.assert(fc.property(rows, isSame), { numRuns: 2000 });
});

test('a bad row is reported with its line and column, after the rows before it', async () => {
  for (const [row, message] of [
    ['2', /line 4, column 2 \(note\): is missing/],
    ['2,a,b', /line 4, column 3: the row has 3 cells instead of 2/],
    ['2,a,', /line 4, column 3/],
    [',a', /line 4, column 1 \(order_id\): is empty/],
    ['2,"a\n3,b', /line 4, column 2 \(note\): the quote .* never closed/],
    ['2,"a\n3,"b"', /line 4, column 2 \(note\): has text after its closing quote/],
    ['2,"{""a"":\n"', /line 4, column 2 \(note\): .* is not valid JSON/],
    ['1.23457E+15,a', /line 4, column 1 .* rounded/],
  ] as const) {
    const lines: number[] = [];
    await assert.rejects(async () => {
      for await (const entries of entriesOf(`order_id,note\n1,"a\nb"\n${row}\n`, MAP))
        lines.push(...entries.map(({ line }) => line));
    }, message);
    assert.deepEqual(lines, [3], row);
  }
});

test('input that does not fit the mapping is refused with the flag that reads it', async () => {
  for (const [content, map, message] of [
    ['id,stream,payload\n1,a,b\n', [], /--map 'namespace=\/{stream}' --map 'data={payload}' --map 'tag=source:{id}'/],
    ['{"id":"9b1d-4c","namespace":"/a"}\n', [], /line 1\.id: .*--map 'tag=source:{id}'/],
    ['Title\norder_id;notes\n', MAP, /line 2: the header has no column "note"; it has "order_id", "notes"/],
    ['{"order_id":1,"notes":"a"}\n', MAP, /has no column "note".*{note\?}/],
    ['order_id,note,note\n', MAP, /columns 2 and 3 both match {note}; write {#2} or {#3}/],
    ['order_id\tnote\n1\t\\N\n', MAP, /line 2, column 2 .*--format postgres.*--format tsv/],
    ['{"order_id":1,"note":"a\\\\"b"}\n', MAP, /line 1: .*--format postgres/],
    [' order_id | note\n----+----\n', MAP, /--csv/],
    ['order_id,note\n1,\\N\n', MAP, /line 2, column 2 .*--null/],
    ['# orders\n{"order_id":1,"note":"a"}\n', MAP, /line 1: not JSON/],
    ['PK\x03\x04', MAP, /save the sheet as CSV/],
  ] as const)
    await assert.rejects(eventsOf(content, map), message);
  for (const map of [['type'], ['typ={a}'], ['type='], ['tag={a'], ['data={"a":"{a}"}'], ['data={a}', 'data.b={b}']])
    assert.throws(
      () => mapRulesOf(map),
      (error: Error) => error.message.startsWith(JSON.stringify(map.at(-1))),
    );
});

test("all of PostgreSQL's forms of a JSON value keep its escapes and digits", async () => {
  const json = String.raw`{"n": 12345678901234567890.10, "s": "a\"b\nc\\d"}`;
  const line = `{"order_id":9007199254740993,"note":${json}}`;
  const escaped = (text: string): string => text.replaceAll('\\', '\\\\');
  const quoted = (text: string): string => `"${text.replaceAll('"', '""')}"`;
  const tables = [json, escaped(json), quoted(json)].map((cell) => `order_id\tnote\n9007199254740993\t${cell}`);
  for (const content of [
    line,
    escaped(line),
    quoted(line),
    `row_to_json\n${quoted(line)}`,
    `j\n${escaped(line)}`,
    ...tables,
  ]) {
    const isEscaped = content.includes(escaped(json));
    if (isEscaped) await assert.rejects(eventsOf(`${content}\n`, MAP), /--format postgres/);
    const [event] = await eventsOf(`${content}\n`, MAP, isEscaped ? { format: 'postgres' } : {});
    assert.deepEqual(
      [event?.namespace, event?.data, event?.contentType],
      ['/9007199254740993', json, 'application/json'],
    );
  }
  assert.deepEqual(await textsOf('1\t"a"\\tb\n2\t\\N\n', MAP, { columns: ['order_id', 'note'], format: 'postgres' }), [
    '/1 "a"\tb',
    '/2 ',
  ]);
});

test('columns fill data, tags and metadata, and everything else is reported', async () => {
  const content =
    'n;ok;s;list;m;timestamp;rest\n1.234,50;t;"";{a,"b c",NULL};{"u":9007199254740993};1709299800;x\n;;;;;;y\n';
  const map = 'namespace=/a data.n={n:number} data.ok={ok:boolean} data.s={s} tags={list} tag=u:{m.u} metadata={m}';
  const omissions = new Omissions(() => undefined);
  await assert.rejects(eventsOf(content, map.split(' ')), /line 3, column 6 .*empty time.*occurredAt=\{timestamp\?\}/);
  const events = await eventsOf(content, [...map.split(' '), 'occurredAt={timestamp?}'], {}, omissions);
  assert.deepEqual(
    events.map(({ data, tags, metadata, occurredAt }) => [data, tags, metadata?.get('u'), occurredAt]),
    [
      ['{"n":1234.50,"ok":true,"s":""}', ['a', 'b c', 'u:9007199254740993'], '9007199254740993', 1709299800000],
      ['{"n":null,"ok":null,"s":null}', undefined, undefined, undefined],
    ],
  );
  assert.deepEqual(omissions.summary(), { columns: ['rest'], emptyTimes: 1 });
  const numbers = ['a;n\n1;1.234\n', ['namespace=/{a}', 'data.n={n:number}']] as const;
  await assert.rejects(eventsOf(...numbers), /line 2, column 2 .*--decimal/);
  assert.deepEqual(await textsOf(...numbers, { decimal: 'comma' }), ['/1 {"n":1234}']);
});

test('a placeholder names a column by its position', async () => {
  const map = ['namespace=/{id}', 'data.km={#2:number}', 'data.m={#3:number}'];
  assert.deepEqual(await textsOf('Rides\nid,Distance,Distance\n7,1.5,1500\n', map), ['/7 {"km":1.5,"m":1500}']);
  await assert.rejects(textsOf('id,Distance\n7,1.5\n', map), /has no column "#3"/);
  assert.deepEqual(await textsOf('id,a,#2\n7,x,y\n', ['namespace=/{id}', 'data={#2}']), ['/7 y']);
});

test('a mapping changes only the named fields of an export', async () => {
  const timestamp = '2024-03-01T13:30:00.000Z';
  const line = JSON.stringify({ id: '9b1d', namespace: '/a', timestamp, tags: ['x'], type: 't', data: '{text' });
  const [event] = await eventsOf(line, ['tag=source:{id}', 'type=-']);
  assert.deepEqual(
    [event?.namespace, event?.data, event?.tags, event?.type, event?.occurredAt],
    ['/a', '{text', ['x', 'source:9b1d'], undefined, Date.parse(timestamp)],
  );
  const omissions = new Omissions(() => undefined);
  await eventsOf(line, ['tag=old'], {}, omissions);
  assert.deepEqual(omissions.summary(), { columns: ['id'] });
});

test('a path that no row has is reported', async () => {
  const warnings: string[] = [];
  const omissions = new Omissions((warning) => warnings.push(warning));
  const map = [...MAP, 'tag={note.user}', 'tag={note.usr}', 'tag={note.rare?}'];
  await eventsOf('order_id,note\n1,{"user":7}\n2,{}\n', map, {}, omissions);
  omissions.warnOfCounts();
  assert.deepEqual(warnings, ['no row has a value for {note.usr}; check its spelling, or write {note.usr?}']);
});

test('a time is read only if it has one meaning', (t) => {
  t.mock.method(Date, 'now', () => Date.parse('2027-01-01T00:00Z'));
  const berlin = { timeZone: new TimeZone('Europe/Berlin') };
  for (const [text, options] of [
    ['2024-03-01 14:30:00.000999+01', {}],
    ['2024-03-01T14:30:00+01', {}],
    ['2024-03-01 10:00:00-03:30', berlin],
    ['2024-03-01 14:23:28+00:53:28', {}],
    ['Fri Mar 01 14:30:00 2024 CET', {}],
    ['Fri Mar 01 14:30:00 CET 2024', {}],
    ['Fri Mar  1 02:30:00 PM CET 2024', {}],
    ['Fri  1 Mar 13:30:00 GMT 2024', {}],
    ['Fri Mar 01 14:30:00 GMT+01:00 2024', {}],
    ['Fri Mar 01 13:30:00 +0000 2024', {}],
    ['Mar 1, 2024 @ 14:30:00.000', berlin],
    ['March 1st 2024, 14:30:00.000', berlin],
    ['March 1, 2024 at 2:30:00 PM UTC+1', {}],
    ['Mar. 1, 2024, 2:30 p.m.', berlin],
    ['Mar  1 2024  2:30:00:000PM', berlin],
    ['[01/Mar/2024:14:30:00 +0100]', {}],
    ['2024-03-01T14:30+01:00[Europe/Berlin]', {}],
    ['2024-03-01T13:30Z[UTC]', {}],
    ['2024-03-01 14:30:00 +0100 CET m=+0.000012', {}],
    ['2024-03-01 10:30:00 -0300 -03', {}],
    ['2024-03-01-14.30.00.000000', berlin],
    ['01-MAR-24 02.30.00.000000 PM +01:00', {}],
    ['2024:03:01 14:30:00', berlin],
    ['01-Mar-24 2:30 PM', berlin],
    ['01/Mar/24 2:30 PM', berlin],
    ['1/Mar/2024 14:30:00 +0100', {}],
    ['1709299800000000', {}],
    ['202403011430', berlin],
    ['01.03.2024 14:30', { dateOrder: 'dmy', ...berlin }],
    ['3/1/24 2:30\u202fPM', { dateOrder: 'mdy', ...berlin }],
  ] as const)
    assert.equal(timeOf(text, options), Date.parse('2024-03-01T13:30Z'), text);
  assert.equal(timeOf('Mar 14, 2024 @ 14:30:05.250', berlin), Date.parse('2024-03-14T13:30:05.250Z'));
  assert.equal(timeOf('31/03/2024 03:00', berlin), Date.parse('2024-03-31T01:00Z'));
  for (const [text, options, message] of [
    ['2024-03-01 14:30:00', {}, /no time zone; add --time-zone/],
    ['2024-03-01 14:30:00 IST', {}, /ambiguous time zone/],
    ['Fri Mar 01 14:30:00 CST 2024', {}, /ambiguous time zone/],
    ['2024-03-01 14.30', berlin, /not a valid time/],
    ['2024-03-01-05:00', berlin, /not a valid time/],
    ['01/03/2024', berlin, /--date-order/],
    ['2024030114', berlin, /a date with an hour, or a Unix time in the future/],
    ['13/03/2024', { dateOrder: 'mdy', ...berlin }, /not a date in the order mdy/],
    ['2024-03-31 02:30', berlin, /does not exist/],
    ['2024-10-27 02:30', berlin, /occurs twice/],
    ['2023-02-29 10:00:00+00', {}, /not a valid time/],
    ['0044-03-15 10:00:00 BC', berlin, /not a valid time/],
    ['infinity', {}, /not a valid time/],
    ['45352.6', berlin, /day number/],
  ] as const)
    assert.throws(() => timeOf(text, options), message, text);
});

test('--time-zone accepts the same names as a schedule', () => {
  assert.equal(timeOf('2024-03-01 08:00', { timeZone: new TimeZone('Singapore') }), Date.parse('2024-03-01T00:00Z'));
  for (const name of ['BST', 'EST', '+01:00', 'Mars/Olympus'])
    assert.throws(() => new TimeZone(name), /not a time zone/);
});

test('a zone abbreviation must agree with --time-zone, and selects one of two equal local times', () => {
  const read = (text: string, zone: string): number => timeOf(text, { timeZone: new TimeZone(zone) });
  for (const [text, zone, expected] of [
    ['2024-03-01 14:30 PST', 'America/Los_Angeles', '2024-03-01T22:30Z'],
    ['2024-11-03 01:30 PDT', 'America/Los_Angeles', '2024-11-03T08:30Z'],
    ['2024-11-03 01:30 pst', 'America/Los_Angeles', '2024-11-03T09:30Z'],
    ['2024-03-01 14:30 CST', 'Asia/Shanghai', '2024-03-01T06:30Z'],
    ['2024-03-01 14:30 IST', 'Asia/Kolkata', '2024-03-01T09:00Z'],
    ['2024-03-01 14:30 BRT', 'America/Sao_Paulo', '2024-03-01T17:30Z'],
    ['01/01/2018 07:00:00 WIB', 'Asia/Jakarta', '2018-01-01T00:00Z'],
    ['2018-01-01 08:00:00 WITA', 'Asia/Makassar', '2018-01-01T00:00Z'],
    ['2010-07-01 04:00:00 MSD', 'Europe/Moscow', '2010-07-01T00:00Z'],
  ] as const)
    assert.equal(read(text, zone), Date.parse(expected), text);
  for (const [text, zone] of [
    ['2024-03-01 14:30 PST', 'UTC'],
    ['2024-03-01 14:30 BRT', 'UTC'],
    ['2024-03-01 14:30 PST', 'America/Chicago'],
    ['2024-07-01 14:30 BST', 'Europe/Berlin'],
    ['2024-07-01 14:30 WIB', 'Asia/Makassar'],
    ['2024-07-01 14:30 WIT', 'Asia/Jakarta'],
  ] as const)
    assert.throws(() => read(text, zone), new RegExp(`${zone} does not use ${text.slice(-3)}`), text);
});

test('a column with decimal commas does not read 1.234 as a fraction', async () => {
  const map = ['namespace=/a', 'data.n={n:number}'];
  for (const content of ['a\tn\n1\t99,95\n2\t1.234\n', 'a,n\n1,1.234\n2,"99,95"\n']) {
    await assert.rejects(eventsOf(content, map), /"1.234" has two meanings.*--decimal comma/);
    assert.ok((await textsOf(content, map, { decimal: 'comma' })).includes('/a {"n":1234}'));
  }
  assert.deepEqual(await textsOf('a,n\n1,1.234\n2,"1,234.5"\n', map), ['/a {"n":1.234}', '/a {"n":1234.5}']);
});

test('a bytea column is not stored as its hex digits', async () => {
  const content = 'order_id,note\n1,\\x7b7d\n';
  for (const map of [MAP, [...MAP, 'contentType=application/x-protobuf']])
    await assert.rejects(eventsOf(content, map), /line 2, column 2 .*bytea.*dataBase64/);
  await assert.rejects(eventsOf('{"order_id":1,"note":"\\\\x7b7d"}\n', MAP, { format: 'jsonl' }), /bytea/);
  assert.deepEqual(await textsOf(content, [...MAP, 'contentType=text/plain']), ['/1 \\x7b7d']);
  assert.deepEqual(await textsOf('{"namespace":"/a","data":"\\\\x7b7d"}\n', ['type=t'], { format: 'jsonl' }), [
    '/a \\x7b7d',
  ]);
});

test('JSON lines with a null occurredAt and no timestamp are counted, even without a mapping', async () => {
  const time = '2024-03-01T00:00:00Z';
  const dated = [
    { occurredAt: null, timestamp: time },
    { occurredAt: time, timestamp: null },
  ];
  const rows = [{ timestamp: null }, {}, ...dated, { occurredAt: null }];
  const lines = rows.map((row) => `${JSON.stringify({ namespace: '/a', ...row })}\n`);
  for (const isPlain of [false, true])
    await assert.rejects(eventsOf(lines, [], { isPlain }), /line 5: has an empty time/);
  assert.equal((await eventsOf(lines.slice(0, 2), ['type=t'])).length, 2);
  await assert.rejects(eventsOf(lines, ['occurredAt={timestamp}']), /line 1, key "timestamp": has an empty time/);
});

test('a first row that resembles --columns is refused', async () => {
  const outcome = (content: string, options = {}) =>
    outcomeOf(content, ['namespace=/{id}', 'data.note={note}'], { columns: ['id', 'note'], ...options });
  for (const header of ['ID,Note', '" I D ", NOTE']) {
    const { events, error } = await outcome(`${header}\n1,a\n`);
    assert.deepEqual(events, []);
    assert.match(error, /line 1: .*header.*--from-line 2\./);
  }
  for (const { warnings } of [
    await outcome('ID,Note\n1,a\n', { fromLine: 2 }),
    await outcome('ID,a\n1,a\n'),
    await outcome('1,a\nID,Note\n'),
  ])
    assert.deepEqual(warnings, []);
});

test('JSON and CSV in UTF-32 or unmarked UTF-16 are refused', async () => {
  const utf16 = (text: string) => Buffer.from(text, 'utf16le');
  const utf32 = (text: string) => Buffer.from(Uint32Array.from(text, (each) => each.charCodeAt(0)).buffer);
  for (const text of ['id,note\n1,a\n', '{"id":1,"note":"a"}\n'])
    for (const bytes of [utf16(text), utf32(text), utf32(`\ufeff${text}`)].flatMap((le) => [
      le,
      Buffer.from(le).swap16(),
    ])) {
      const { events, error } = await outcomeOf(bytes, ['namespace=/{id}', 'data.note={note}']);
      assert.deepEqual(events, []);
      assert.match(error, /^FlotillaError: /);
    }
});

test('unmarked UTF-16 without a header is refused before any row, and imports with the named encoding', async () => {
  const [map, columns] = [
    ['namespace=/notes', 'data={note}'],
    ['note', 'id'],
  ];
  const littleEndian = Buffer.from('Ann,1\r\nBob,2\r\n', 'utf16le');
  const files = { 'utf-16le': littleEndian, 'utf-16be': Buffer.from(littleEndian).swap16() };
  for (const [encoding, bytes] of Object.entries(files)) {
    const { events, error } = await outcomeOf(bytes, map, { columns });
    assert.deepEqual(events, []);
    assert.match(error, /line 1: has NUL characters.*--encoding/);
    assert.deepEqual(await textsOf(bytes, map, { columns, encoding }), ['/notes Ann', '/notes Bob']);
  }
});
