/**
 * Runs the server process with a stub node that logs each of its steps.
 * Usage: `serve-fixture.ts BEHAVIOUR [LOG FILE]`
 */
import { runServer, type StartNode } from '../../../cli/server/serve.ts';
import { actorId, FlotillaError } from '../../../src/base/index.ts';
import type { ServerConfig } from '../../../src/node/config/index.ts';
import { preventExitDeadlock } from '../../../src/platform/index.ts';

preventExitDeadlock();

const [behaviour = '', logFile] = process.argv.slice(2);

const start: StartNode = async (_config, logging) => {
  const log = logging.logger('node');
  log.info({}, 'start');
  // Keep the process alive, as a real node's listening socket would.
  setInterval(() => undefined, 1000);
  if (behaviour === 'never starts') return new Promise(() => undefined);
  if (behaviour === 'cannot start')
    throw new FlotillaError('INVALID_ARGUMENT', 'port 3000 is taken;\n  choose another');
  if (behaviour === 'may not start') throw Object.assign(new Error('EACCES: mkdir /x'), { code: 'EACCES' });
  if (behaviour === 'talks')
    for (let line = 0; line < 5000; line++) log.info({ line, padding: '.'.repeat(100) }, 'talk');
  if (behaviour === 'throws') setImmediate(() => raise('thrown in a callback'));
  if (behaviour === 'rejects') setImmediate(() => void Promise.reject(new Error('rejected unseen')));
  process.send?.('up');
  log.info({}, 'up');
  return {
    renewCertificates: () => undefined,
    stop: (reason) => {
      log.info({ reason }, 'stop');
      if (behaviour !== 'is signalled while it stops')
        return behaviour === 'stops slowly' ? new Promise(() => undefined) : Promise.resolve();
      process.kill(process.pid, 'SIGINT');
      return new Promise((resolve) => setTimeout(resolve, 100));
    },
    stopped:
      behaviour === 'fails later'
        ? new Promise((resolve) =>
            setImmediate(() => resolve({ error: new FlotillaError('DATA_LOSS', 'the disk failed') })),
          )
        : new Promise(() => undefined),
  };
};

function raise(message: string): never {
  throw new Error(message);
}

const config: ServerConfig = {
  actor: actorId(5),
  host: '127.0.0.1',
  port: 3000,
  advertise: { host: '127.0.0.1', port: 3000 },
  httpPort: undefined,
  insecure: false,
  clusterKeys: [],
  ownCertificate: undefined,
  maxTokenAgeMs: 1,
  rateLimits: [],
  metricsPublic: false,
  console: true,
  measuredStreams: 100,
  corsOrigins: [],
  webhooks: true,
  webhookNetworks: [],
  peerAddresses: [],
  electionTimeoutMs: 1000,
  heartbeatIntervalMs: 100,
  watchdogTimeoutMs: undefined,
  replaceAfterMs: undefined,
  retention: {},
  dataDirectory: '/nowhere',
  cacheBytes: 1,
  segmentBytes: 1,
  minFreeBytes: undefined,
  eventDataBytes: 1,
  logLevels: { default: 'info', modules: {} },
  logDestination: logFile === undefined ? { kind: 'stdout' } : { kind: 'file', path: logFile },
  statusLog: undefined,
  warnings: ['a configuration warning'],
};
process.exit(await runServer(config, start));
