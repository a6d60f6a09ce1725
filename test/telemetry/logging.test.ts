import assert from 'node:assert/strict';
import { closeSync, mkdtempSync, openSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';
import { permissionsOf } from '../../src/platform/index.ts';
import { createLogging, LOG_MODULES, type LogLevels } from '../../src/telemetry/index.ts';
import { needsLinux } from '../support/needs.ts';

const directory = mkdtempSync(join(tmpdir(), 'flotilla-log-'));
after(() => rmSync(directory, { recursive: true, force: true }));

let files = 0;

function toFile(levels: LogLevels = { default: 'info', modules: {} }) {
  const path = join(directory, `${++files}.log`);
  const logging = createLogging({ levels, actor: 7, destination: { kind: 'file', path } });
  return { path, logging, lines: () => linesOf(path) };
}

/** The log fields that these tests inspect individually. */
interface Line {
  readonly time?: unknown;
  readonly level?: unknown;
  readonly module?: unknown;
  readonly msg?: unknown;
  readonly reason?: unknown;
}

function linesOf(path: string): Line[] {
  return readFileSync(path, 'utf8')
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => {
      const parsed: unknown = JSON.parse(line);
      assert.ok(typeof parsed === 'object' && parsed !== null);
      return { ...parsed };
    });
}

describe('logging', () => {
  it('writes each line synchronously as a JSON object with time, level, module, actor, fields and message', () => {
    const { logging, lines } = toFile();
    logging.logger('raft').info({ term: 3, text: 'two\nlines' }, 'became leader');
    const [line, ...more] = lines();
    assert.equal(more.length, 0);
    assert.match(String(line?.time), /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/);
    assert.deepEqual(
      { ...line, time: '' },
      { time: '', level: 'info', actor: 7, module: 'raft', term: 3, text: 'two\nlines', msg: 'became leader' },
    );
  });

  it('a per-module level overrides the default level', () => {
    const { logging, lines } = toFile({ default: 'warn', modules: { raft: 'debug', api: 'silent' } });
    for (const module of LOG_MODULES) {
      logging.logger(module).debug({}, 'debug');
      logging.logger(module).info({}, 'info');
      logging.logger(module).warn({}, 'warn');
      logging.logger(module).error({}, 'error');
    }
    const seen = (module: string) => lines().flatMap((line) => (line.module === module ? [line.level] : []));
    assert.deepEqual(seen('raft'), ['debug', 'info', 'warn', 'error']);
    assert.deepEqual(seen('peer'), ['warn', 'error']);
    assert.deepEqual(seen('api'), []);
  });

  it('logs an error with its message, code, cause and stack', () => {
    const { logging, lines } = toFile();
    logging
      .logger('storage')
      .error(
        { error: new FlotillaError('DATA_LOSS', 'record 5 is corrupt', { cause: new Error('checksum') }) },
        'read failed',
      );
    const text = JSON.stringify(lines()[0]);
    for (const part of ['record 5 is corrupt', 'DATA_LOSS', 'checksum', 'stack']) assert.ok(text.includes(part), part);
  });

  it('writes a fatal line if the log level is error', () => {
    const { logging, lines } = toFile({ default: 'error', modules: {} });
    logging.fatal({ reason: 'disk' }, 'the node stopped');
    assert.deepEqual([lines()[0]?.level, lines()[0]?.reason], ['fatal', 'disk']);
  });

  it('appends to a log file, denies access to other users and reopens the file on request', () => {
    const { path, logging } = toFile();
    logging.logger('node').info({}, 'one');
    createLogging({ levels: { default: 'info', modules: {} }, actor: 8, destination: { kind: 'file', path } })
      .logger('node')
      .info({}, 'two');
    assert.equal(linesOf(path).length, 2);
    assert.equal(permissionsOf(path) & 0o007, 0);
    renameSync(path, `${path}.1`);
    logging.reopen();
    logging.logger('node').info({}, 'three');
    assert.deepEqual(
      linesOf(path).map((line) => line.msg),
      ['three'],
    );
  });

  it('throws immediately if the log file cannot be opened', () => {
    assert.throws(
      () =>
        createLogging({
          levels: { default: 'info', modules: {} },
          actor: 1,
          destination: { kind: 'file', path: join(directory, 'no', 'x.log') },
        }),
      /ENOENT/,
    );
  });

  it('drops and counts lines without throwing if the disk is full', needsLinux('/dev/full'), () => {
    let dropped = 0;
    const full = openSync('/dev/full', 'w');
    try {
      const destination = { kind: 'descriptor', descriptor: full, readable: false } as const;
      const logging = createLogging({
        levels: { default: 'info', modules: {} },
        actor: 1,
        destination,
        onDrop: () => dropped++,
      });
      logging.logger('node').info({}, 'lost');
      logging.logger('node').info({}, 'lost, too');
    } finally {
      closeSync(full);
    }
    assert.equal(dropped, 2);
  });

  it('formats lines as human-readable text in readable mode', () => {
    const path = join(directory, 'readable.log');
    const descriptor = openSync(path, 'w');
    const logging = createLogging({
      levels: { default: 'info', modules: {} },
      actor: 1,
      destination: { kind: 'descriptor', descriptor, readable: true },
    });
    logging.logger('raft').info({ term: 3 }, 'became leader');
    logging.logger('node').error({ error: new FlotillaError('INTERNAL', 'a defect') }, 'stops');
    logging.logger('node').warn({}, 'nothing more to say');
    closeSync(descriptor);
    // biome-ignore lint/suspicious/noControlCharactersInRegex: the colours of a terminal are control sequences.
    const text = readFileSync(path, 'utf8').replaceAll(/\u001b\[\d+m/g, '');
    const [info, error, ...rest] = text.replaceAll(/^\[\d\d:\d\d:\d\d\.\d{3}\] /gm, '').split('\n');
    assert.equal(info, 'INFO: raft: became leader {"term":3}');
    assert.match(error ?? '', /^ERROR: node: stops \{"error":\{"type":"FlotillaError","message":"a defect"/);
    assert.match(rest.join('\n'), /^FlotillaError: a defect\n( +at .*\n)+WARN: node: nothing more to say\n$/);
  });
});

describe('control characters', () => {
  const mark = 'mark\u009b31m\u202eRLO\x1b[2J\r\n[00:00:00.000] forged';

  function logged(readable: boolean): string {
    const path = join(directory, `${++files}.log`);
    const descriptor = openSync(path, 'w');
    const destination = { kind: 'descriptor', descriptor, readable } as const;
    const logging = createLogging({ levels: { default: 'info', modules: {} }, actor: 7, destination });
    logging.logger('api').warn({ reason: mark, error: new Error(mark) }, mark);
    closeSync(descriptor);
    return readFileSync(path, 'utf8');
  }

  it('JSON output escapes control characters and preserves the values', () => {
    const line = logged(false);
    assert.doesNotMatch(line.trimEnd(), /[\p{Cc}\u202e]/u);
    const { msg, reason, error } = JSON.parse(line);
    assert.deepEqual([msg, reason, error.message], [mark, mark, mark]);
  });

  it('readable output escapes control characters, so they cannot forge a line', () => {
    const text = logged(true).replace(/\S*WARN\S*/, '');
    assert.doesNotMatch(text, /[^\P{Cc}\n]|\u202e/u);
    assert.equal(text.match(/^\[/gm)?.length, 1);
  });
});
