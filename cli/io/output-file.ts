import { createWriteStream, open } from 'node:fs';
import { readlink, realpath, rm, stat } from 'node:fs/promises';
import { Socket } from 'node:net';
import { dirname, resolve } from 'node:path';
import type { Writable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { isatty } from 'node:tty';
import { promisify } from 'node:util';
import { renamePath, unlessCode } from '../../src/platform/index.ts';
import { EXIT, Output } from './output.ts';

/**
 * Writes a file atomically: `run` writes to a temporary file, which is renamed once it is complete and fsynced. A
 * symbolic link is kept and its target is replaced. Devices and FIFOs are written directly. Resolves to the exit code
 * of `run`, or to a failure code if the write fails.
 */
export async function writeToFile(path: string, run: (output: Output) => Promise<number>): Promise<number> {
  const present = await unlessCode(stat(path));
  if (present !== undefined && !present.isFile()) {
    // Open before `run` installs its Ctrl-C handler, because opening a FIFO blocks until it has a reader.
    const fd = await promisify(open)(path, 'w');
    const device = present.isFIFO() ? new Socket({ fd, readable: false }) : createWriteStream('', { fd });
    return await writeTo(Object.assign(device, { isTTY: isatty(fd) }), run);
  }
  const target = await targetOf(path);
  const unfinished = `${target}.${process.pid}.part`;
  // Keep the mode of the existing file, so that no additional users can read it.
  const stream = createWriteStream(unfinished, { flags: 'wx', flush: true, mode: present?.mode ?? 0o666 });
  try {
    const exitCode = await writeTo(stream, run);
    if (exitCode === EXIT.success) await renamePath(unfinished, target);
    return exitCode;
  } finally {
    await rm(unfinished, { force: true });
  }
}

/** Resolves symbolic links, including those whose target does not exist yet. */
async function targetOf(path: string): Promise<string> {
  const target = await unlessCode(realpath(path));
  if (target !== undefined) return target;
  const link = await readlink(path).catch(() => undefined);
  return link === undefined ? path : await targetOf(resolve(dirname(path), link));
}

async function writeTo(stream: Writable, run: (output: Output) => Promise<number>): Promise<number> {
  // `Output` reports write errors.
  const written = finished(stream).then(
    () => true,
    () => false,
  );
  let exitCode: number = EXIT.failed;
  let isWhole = false;
  try {
    exitCode = await run(new Output(stream));
  } finally {
    stream.end();
    isWhole = await written;
  }
  return exitCode === EXIT.success && !isWhole ? EXIT.failed : exitCode;
}
