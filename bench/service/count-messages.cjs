/**
 * A preload that counts a process's writes to HTTP/2 streams and the calls that it accepts, whatever release it runs.
 * SIGUSR2 saves the totals in the file $BENCH_COUNTS_DIRECTORY/PID.
 */
const { EventEmitter } = require('node:events');
const { renameSync, writeFileSync } = require('node:fs');
const { Duplex } = require('node:stream');
const { isMainThread } = require('node:worker_threads');

if (isMainThread) {
  const totals = { messages: 0, calls: 0 };
  Duplex.prototype.write = new Proxy(Duplex.prototype.write, {
    apply(write, stream, args) {
      if (stream.constructor.name.endsWith('Http2Stream')) totals.messages++;
      return Reflect.apply(write, stream, args);
    },
  });
  EventEmitter.prototype.emit = new Proxy(EventEmitter.prototype.emit, {
    apply(emit, emitter, args) {
      if (args[0] === 'stream' && emitter.constructor.name === 'ServerHttp2Session') totals.calls++;
      return Reflect.apply(emit, emitter, args);
    },
  });
  process.on('SIGUSR2', () => {
    const file = `${process.env.BENCH_COUNTS_DIRECTORY}/${process.pid}`;
    writeFileSync(`${file}.tmp`, JSON.stringify(totals));
    renameSync(`${file}.tmp`, file);
  });
}
