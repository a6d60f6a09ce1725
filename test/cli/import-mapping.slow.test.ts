import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { mapRulesOf } from '../../cli/import/map-rules.ts';
import { Omissions } from '../../cli/import/omissions.ts';
import { LIMITS } from '../../src/base/index.ts';
import { defineEvents } from '../../src/client/index.ts';
import { entriesOf } from '../support/import-files.ts';
import { needsPosix } from '../support/needs.ts';

async function read(content: string, ...map: string[]) {
  const warnings: string[] = [];
  const events = [];
  for await (const entries of entriesOf(content, map, {}, new Omissions((text) => warnings.push(text))))
    events.push(...entries.map(({ event }) => event));
  const data = events.map((event) => Buffer.from(event.data).toString());
  return { events, namespaces: events.map(({ namespace }) => namespace), data, warnings };
}

test('a value marked as a component gets the namespace that the typed client uses', async () => {
  const events = defineEvents({ '/invoices/{id}/issued': {} });
  const ids = ['7', '2024/001', '.net', 'a%2Fb', '50%', 'a\nb', '/x', '..'];
  const table = `id\n${ids.map((id) => `"${id}"\n`).join('')}`;
  for (const content of [table, ids.map((id) => `${JSON.stringify({ id })}\n`).join('')])
    for (const prefix of ['', 'no-']) {
      const { namespaces, warnings } = await read(content, `namespace=/invoices/${prefix}{id:component}/issued`);
      const expected = ids.map((id) => events.event('/invoices/{id}/issued', { id: prefix + id }).namespace);
      assert.deepEqual([namespaces, warnings], [expected, []]);
    }
});

test('an unmarked value is refused if the typed client would escape it', async () => {
  for (const id of ['2024/001', '.net', 'a%2Fb']) {
    const content = `id\n7\n${id}\n${id}\n`;
    await assert.rejects(read(content, 'namespace=/x/{id}'), /line 3, .*\{id:component\}.*\{id:path\}/);
    const marked = await read(content, 'namespace=/x/{id:path}');
    assert.deepEqual([marked.namespaces, marked.warnings], [['/x/7', `/x/${id}`, `/x/${id}`], []]);
  }
  for (const template of ['{name}', '/t/acme{name}', '{name}/old'])
    assert.deepEqual((await read('name\n/orders/7\n', `namespace=${template}`)).warnings, []);
});

test('a name can end like a modifier', async () => {
  const map = ['namespace=/{id}', 'data.a={Paid?}', 'data.b={paid?:boolean}'];
  for (const content of ['id,Paid?\n1,yes\n', '{"id":1,"Paid?":"yes"}\n']) {
    const { data, warnings } = await read(content, ...map);
    assert.deepEqual([data, warnings], [['{"a":"yes","b":true}'], []]);
  }
  assert.deepEqual((await read('{"a":{"ok?":1}}\n', 'namespace=/x', 'data={a.ok?}')).data, ['1']);
  for (const content of ['file:path\na\n', 'file,file:path\nb,a\n', '{"file:path":"a"}\n'])
    assert.deepEqual((await read(content, 'namespace=/{file:path}')).namespaces, ['/a']);
  assert.deepEqual((await read('{"a":{"b":1,"b:path":2}}\n', 'namespace=/{a.b:path}')).namespaces, ['/2']);
  const both = await read('Paid,Paid?\n12,yes\n', 'namespace=/x', 'data={Paid?}');
  assert.deepEqual(both.data, ['12']);
  assert.match(String(both.warnings), /\{Paid\?\} reads the column "Paid".*\{Paid\?\?\}/);
});

test('an advised mapping works when it is pasted into a shell', needsPosix('runs sh'), async () => {
  const pasted = (text: string): string =>
    execFileSync('sh', ['-c', `printf %s ${text.split('--map ')[1]}`], { encoding: 'utf8' });
  for (const name of ["Date d'opération", "a'$b'", 'Paid?', 'a=b', 'total:number']) {
    const content = `id,${name}\n1,x\n`;
    const { warnings } = await read(content, 'namespace=/{id}');
    const { events } = await read(content, 'namespace=/{id}', pasted(String(warnings)));
    assert.deepEqual([...(events[0]?.metadata?.values() ?? [])], ['x'], name);
  }
  const refusal = await read("user's stream,b\n1,2\n").catch(({ message }) => message);
  assert.equal(pasted(refusal.replace(/'[^']*$/, "'")), "namespace=/{user's stream}");
});

test('brackets nest the keys of the data, and a dotted key stays flat with a warning', async () => {
  const run = (...map: string[]) => read('id\n1\n2\n', 'namespace=/x', ...map);
  const dotted = await run('data.customer.name={id}');
  assert.deepEqual([dotted.data[0], dotted.warnings.length], ['{"customer.name":"1"}', 1]);
  assert.match(String(dotted.warnings), /data\[customer\]\[name\].*data\[customer\.name\]/);
  const { data, warnings } = await run('data[a][b]={id}', 'data[a.b]=x', 'data.n=y', 'data[a][c][d]={id:number}');
  assert.deepEqual([data[0], warnings], ['{"a":{"b":"1","c":{"d":1}},"a.b":"x","n":"y"}', []]);
  for (const other of ['data.a=1', 'data=1', 'data[a][b]=2', 'data[a][b][c]=1'])
    assert.throws(() => mapRulesOf(['data[a][b]=1', other]), /an earlier --map has set/);
});

test('the work for a JSON line is proportional to its keys', async (t) => {
  const keys = 400;
  const wide = JSON.stringify(Object.fromEntries(Array.from({ length: keys }, (_, at) => [`k${at}`, at])));
  const { mock } = t.mock.method(JSON, 'parse');
  const { data } = await read(`${wide.slice(0, -1)}, "n" : 1.10 }\n`, 'namespace=/{k7}', 'data.n={n}');
  const { events } = await read(`{"all":${wide}}\n`, 'namespace=/x', 'metadata={all}');
  assert.deepEqual([data, events[0]?.metadata?.get('k399')], [['{"n":1.10}'], '399']);
  assert.ok(mock.callCount() < 10 * keys, `${mock.callCount()} texts were parsed`);
});

test('a JSON line that cannot fit into an event is refused without being parsed', async (t) => {
  const large = `"${'x'.repeat(LIMITS.eventDataBytesMax + 1)}"`;
  const map = ['namespace=/x', 'data.note={note}'];
  assert.deepEqual((await read(`{"note":1,"unmapped":${large}}\n`, ...map)).data, ['{"note":1}']);
  const { mock } = t.mock.method(JSON, 'parse');
  for (const [content, rules, message] of [
    [`{"note":1}\n{"note":[${large}]}\n`, map, /^line 2: the value of "note"/],
    [`{"namespace":"/x","data":${large}}\n`, [], /^line 1: the value of "data"/],
    [`[{"note":${large}},{}]\n`, map, /^line 1: is a JSON array/],
  ] as const)
    await assert.rejects(read(content, ...rules), { code: 'MESSAGE_TOO_LARGE', message });
  assert.ok(mock.calls.every(({ arguments: [text] }) => text.length < 100));
  await assert.rejects(read(`{"note":${large.slice(0, -1)}\n`, ...map), /line 1: not JSON/);
});
