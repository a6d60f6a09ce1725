import { closeSync, constants, fstatSync, openSync, statSync, writeSync } from 'node:fs';
import { LIMITS } from '../base/index.ts';
import { isWindows, systemCodeOf } from '../platform/index.ts';

/** The retry interval while the reader is stalled. */
const RETRY_MS = 20;

/** Logs can contain namespaces and addresses, so only the file's owner and group may read them. */
const FILE_MODE = 0o640;

/**
 * Writes log lines synchronously, so that a crash loses none, but never blocks. If the reader of a pipe or terminal
 * stalls, lines are buffered up to {@link LIMITS.logBufferBytes} and then dropped. A blocking write would stop Raft on
 * the event loop, and would keep the process from exiting in the libuv thread pool.
 */
export class LogSink {
  private readonly path: string | undefined;
  private readonly onDrop: () => void;
  private readonly ownsDescriptor: boolean;
  private descriptor: number;
  private waiting: Buffer[] = [];
  private waitingBytes = 0;
  private retry: NodeJS.Timeout | undefined;
  /** Whether the reader is permanently gone. */
  private broken = false;

  /** `target` is a file to append to, or an open descriptor. Throws if the file cannot be opened. */
  constructor(target: string | number, onDrop: () => void = () => undefined) {
    this.path = typeof target === 'string' ? target : undefined;
    this.onDrop = onDrop;
    this.descriptor = typeof target === 'string' ? openFile(target) : withoutBlocking(target);
    this.ownsDescriptor = this.descriptor !== target;
  }

  /** Drops pending and later lines. Call it only once. */
  close(): void {
    this.broken = true;
    this.waiting = [];
    if (this.ownsDescriptor) closeSync(this.descriptor);
  }

  /** Writes one line, which must include its newline. */
  write(line: string): void {
    const bytes = Buffer.from(line);
    if (this.broken || this.waitingBytes + bytes.length > LIMITS.logBufferBytes) {
      this.onDrop();
      return;
    }
    this.waiting.push(bytes);
    this.waitingBytes += bytes.length;
    // While the reader is stalled, only the timer retries, to avoid a failing write for every line.
    if (this.retry === undefined) this.flushSync();
  }

  /** Writes as much as the reader accepts without blocking. */
  flushSync(): void {
    for (let next = this.waiting[0]; next !== undefined; next = this.waiting[0]) {
      const written = this.attempt(next);
      if (written === undefined) return;
      this.waitingBytes -= written;
      if (written < next.length) this.waiting[0] = next.subarray(written);
      else this.waiting.shift();
    }
  }

  /** Resolves when everything is written, the reader is gone, or it has stalled for {@link LIMITS.logFlushMs}. */
  async flush(): Promise<void> {
    for (let waitedMs = 0; waitedMs < LIMITS.logFlushMs; waitedMs += RETRY_MS) {
      this.flushSync();
      if (this.waiting.length === 0) return;
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }

  /** Reopens the file after log rotation. On failure, it throws and keeps using the old file. */
  reopen(): void {
    if (this.path === undefined) return;
    const fresh = openFile(this.path);
    closeSync(this.descriptor);
    this.descriptor = fresh;
  }

  /** Returns the number of bytes written, or undefined if the write would block. A dropped line counts as written. */
  private attempt(line: Buffer): number | undefined {
    try {
      return writeSync(this.descriptor, line);
    } catch (error) {
      const code = systemCodeOf(error);
      if (code === 'EAGAIN') {
        this.tryLater();
        return undefined;
      }
      // A full disk or a closed pipe must not stop the node, so the line is counted as dropped.
      if (code === 'EPIPE') this.broken = true;
      this.onDrop();
      return line.length;
    }
  }

  private tryLater(): void {
    this.retry ??= setTimeout(() => {
      this.retry = undefined;
      this.flushSync();
    }, RETRY_MS).unref();
  }
}

/**
 * Opens a file for non-blocking appends. A FIFO is also opened for reading, so that the node can start without a
 * reader. A later reader gets whatever fit into the pipe, and readers can come and go.
 */
function openFile(path: string): number {
  const { O_RDWR, O_WRONLY, O_APPEND, O_CREAT, O_NONBLOCK } = constants;
  const access = statSync(path, { throwIfNoEntry: false })?.isFIFO() === true ? O_RDWR : O_WRONLY;
  return openSync(path, access | O_APPEND | O_CREAT | O_NONBLOCK, FILE_MODE);
}

/**
 * Returns a descriptor for the same pipe or terminal that fails with EAGAIN instead of blocking. It is reopened,
 * because stdout's file description is shared with the shell and other processes that do not expect O_NONBLOCK.
 *
 * A socket, which a Node.js parent process provides, cannot be reopened, but Node.js sets the flag when
 * `process.stdout` is first accessed. Regular files never block, so they keep their descriptor and write position.
 */
function withoutBlocking(descriptor: number): number {
  if (isWindows()) return descriptor;
  const kind = fstatSync(descriptor);
  if (kind.isSocket() && descriptor === 1) Reflect.get(process, 'stdout');
  if (!kind.isFIFO() && !kind.isCharacterDevice()) return descriptor;
  try {
    return openSync(`/proc/self/fd/${descriptor}`, constants.O_WRONLY | constants.O_NONBLOCK | constants.O_APPEND);
  } catch {
    // There is no /proc, or the pipe belongs to another user. A stalled reader can then block the node.
    return descriptor;
  }
}
