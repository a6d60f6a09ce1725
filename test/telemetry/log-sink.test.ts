import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { closeSync, constants, mkdtempSync, openSync, readSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { LogSink } from '../../src/telemetry/log-sink.ts';
import { mockedTime } from '../support/fakes/mocked-time.ts';
import { needsLinux } from '../support/needs.ts';

const directory = mkdtempSync(join(tmpdir(), 'flotilla-sink-'));
after(() => rmSync(directory, { recursive: true, force: true }));

/** Creates a pipe that is read only on demand. The write end is blocking, like that of a shell pipe. */
function pipe() {
  const path = join(directory, `pipe-${Math.random()}`);
  execFileSync('mkfifo', [path]);
  const reader = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const writer = openSync(path, constants.O_WRONLY);
  return {
    writer,
    read: () => {
      const buffer = Buffer.alloc(1 << 20);
      try {
        return buffer.toString('utf8', 0, readSync(reader, buffer));
      } catch (error) {
        if (error instanceof Error && 'code' in error && error.code === 'EAGAIN') return '';
        throw error;
      }
    },
    closeReader: () => closeSync(reader),
  };
}

const line = (index: number): string => `${String(index).padStart(1023, '.')}\n`;

describe('log sink', needsLinux('reopening a pipe through /proc'), () => {
  it('a stalled reader does not block writes, and lines beyond the buffer limit are dropped and counted', () => {
    const { writer, read } = pipe();
    let dropped = 0;
    const sink = new LogSink(writer, () => dropped++);
    const lines = LIMITS.logBufferBytes / 1024 + 1000;
    for (let index = 0; index < lines; index++) sink.write(line(index));
    assert.ok(dropped > 0 && dropped < 1000, `${dropped} dropped`);

    let text = '';
    for (let part = read(); part !== ''; part = read()) {
      text += part;
      sink.flushSync();
    }
    const kept = text.split('\n').slice(0, -1);
    assert.equal(kept.length + dropped, lines);
    assert.deepEqual(
      kept,
      kept.map((_, index) => line(index).slice(0, -1)),
    );
  });

  it('writes buffered lines automatically when the reader resumes', async () => {
    const { writer, read } = pipe();
    const sink = new LogSink(writer);
    for (let index = 0; index < 200; index++) sink.write(line(index));
    let text = '';
    while (text.length < 200 * 1024) {
      text += read();
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    assert.equal(text.split('\n').at(-2), line(199).slice(0, -1));
  });

  it('flush times out if the reader stays stalled', async (context) => {
    const pass = mockedTime(context);
    const { writer } = pipe();
    const sink = new LogSink(writer);
    for (let index = 0; index < 200; index++) sink.write(line(index));
    let isFlushed = false;
    void sink.flush().then(() => {
      isFlushed = true;
    });
    while (!isFlushed && performance.now() < 2 * LIMITS.logFlushMs) await pass(1);
    assert.equal(performance.now(), LIMITS.logFlushMs);
  });

  it('opens a FIFO without a reader, and delivers earlier lines to each reader that connects', () => {
    const path = join(directory, 'fifo');
    execFileSync('mkfifo', [path]);
    const sink = new LogSink(path);
    for (const text of ['one\n', 'two\n']) {
      sink.write(text);
      const reader = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
      const buffer = Buffer.alloc(64);
      assert.equal(buffer.toString('utf8', 0, readSync(reader, buffer)), text);
      closeSync(reader);
      sink.reopen();
    }
  });

  it('drops lines without throwing after the reader has closed the pipe', () => {
    const { writer, closeReader } = pipe();
    let dropped = 0;
    const sink = new LogSink(writer, () => dropped++);
    closeReader();
    sink.write('one\n');
    sink.write('two\n');
    assert.equal(dropped, 2);
  });
});
