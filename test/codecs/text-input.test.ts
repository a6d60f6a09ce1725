import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { jsonText, linesOf, readLines } from '../../cli/events/lines.ts';
import { readTextFile } from '../../cli/io/text-file.ts';
import { asUtf8, decodeText, elementTexts, newEventFromJson } from '../../src/codecs/index.ts';
import { LineSplitter } from '../../src/http/events/json-texts.ts';
import { resolveConfig } from '../../src/node/config/index.ts';
import { fc } from '../support/fast-check.ts';

const ENCODINGS = [
  (text: string) => Buffer.from(text),
  (text: string) => Buffer.from(`\ufeff${text}`),
  (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le'),
  (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le').swap16(),
];

function inChunks(bytes: Buffer, size: number): AsyncIterable<Uint8Array> {
  const length = Math.ceil(bytes.length / size);
  return asUtf8(Readable.from(Array.from({ length }, (_, at) => bytes.subarray(at * size, (at + 1) * size))), 'input');
}

test('the CLI and HTTP find the same NDJSON lines in any encoding, line ending and chunking', async () => {
  const line = fc.oneof(
    fc.constantFrom('', ' \t'),
    fc.string({ unit: 'grapheme' }).map((data) => JSON.stringify({ data })),
  );
  const form = fc.tuple(fc.constantFrom(...ENCODINGS), fc.constantFrom('\n', '\r\n'), fc.integer({ min: 1, max: 20 }));
  await fc.assert(
    fc.asyncProperty(fc.array(line), form, async (lines, [encode, ending, size]) => {
      const bytes = encode(lines.join(ending));
      const expected = lines.flatMap((text, at) => (text.trim() === '' ? [] : [[at + 1, text]]));
      const ofCli = [];
      for await (const some of readLines(linesOf(inChunks(bytes, size), 1000), jsonText)) ofCli.push(...some);
      assert.deepEqual(
        ofCli.map(({ lineNumber, value }) => [lineNumber, value]),
        expected,
      );
      const cutter = new LineSplitter();
      const ofHttp = [];
      for await (const chunk of inChunks(bytes, size)) ofHttp.push(...cutter.take(chunk));
      const texts = [...ofHttp, ...cutter.end()].filter(({ isBlank }) => !isBlank);
      assert.deepEqual(
        texts.map(({ number, text }) => [number, text.trim()]),
        expected,
      );
    }),
  );
});

test('rejects an unsupported encoding or layout and reports the cause', () => {
  assert.throws(() => decodeText(Buffer.from('a\ncafé', 'latin1'), 'file'), /not UTF-8 in line 2/);
  assert.throws(() => decodeText(Buffer.from('fffe610062', 'hex'), 'file'), /not valid UTF-16/);
  for (const line of ['[', '{', '[{"namespace":"/a"}]'])
    assert.throws(() => jsonText(Buffer.from(line), 'line 1'), /line 1: expected one event per line/);
});

test('a JSON value in data is stored as it was written', async () => {
  const json = fc.oneof(fc.json({ maxDepth: 3 }), fc.constant('[ 12345678901234567890, 1.10 ]'));
  await fc.assert(
    fc.property(
      json.filter((text) => !text.startsWith('"')),
      (text) => {
        const line = `{"metadata":{"data":"x"},"data": ${text} ,"namespace":"/a","type":null}`;
        const { data, contentType } = newEventFromJson(line, 'line');
        assert.deepEqual([Buffer.from(data).toString(), contentType], [text, 'application/json']);
        assert.deepEqual(elementTexts(`[ ${line},\n${text}]`), [line, text]);
      },
    ),
  );
});

test('a JSON syntax error names its likely cause and its line', () => {
  assert.throws(() => newEventFromJson('{\n"data":"http://a",\n}', 'body'), /no trailing commas \(line 2\)$/);
  assert.throws(() => newEventFromJson('{}\r{}', 'line 1'), /lone CR$/);
});

test('a configuration file gives the same settings in any encoding and line ending', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-text-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const config = join(folder, 'config.yaml');
  for (const encode of ENCODINGS)
    for (const ending of ['\n', '\r\n', '\r']) {
      writeFileSync(config, encode(`# café${ending}port: 3100${ending}`));
      const resolution = await resolveConfig({ flags: { config }, env: {}, readFile: readTextFile });
      assert.equal('config' in resolution && resolution.config.port, 3100);
    }
});
