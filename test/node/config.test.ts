import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { describe, it } from 'node:test';
import { LIMITS } from '../../src/base/index.js';
import { environmentName, OPTION_NAMES, optionOf } from '../../src/node/config/index.js';
import { LOG_LEVELS, LOG_MODULES } from '../../src/telemetry/index.js';
import { assertRejected, problems, resolved } from '../support/processes/configuration.js';

describe('configuration: defaults', () => {
  it('are those of the contract', async () => {
    assert.deepEqual(await resolved({}), {
      actor: 1,
      host: '127.0.0.1',
      port: 3000,
      advertise: { host: '127.0.0.1', port: 3000 },
      httpPort: 4000,
      insecure: false,
      clusterKeys: [],
      ownCertificate: undefined,
      maxTokenAgeMs: 86_400_000,
      rateLimits: [],
      metricsPublic: false,
      console: true,
      measuredStreams: 100,
      corsOrigins: [],
      webhookNetworks: [],
      peerAddresses: [],
      electionTimeoutMs: 1000,
      heartbeatIntervalMs: 100,
      threads: undefined,
      watchdogTimeoutMs: 10_000,
      replaceAfterMs: 600_000,
      dataDirectory: resolve('.flotilla'),
      cacheBytes: 64 * 1024 * 1024,
      // An eighth of the cache, which is less than 64 MiB.
      segmentBytes: 8 * 1024 * 1024,
      minFreeBytes: undefined,
      retention: {},
      eventDataBytes: 1024 * 1024,
      logLevels: { default: 'info', modules: {} },
      logDestination: { kind: 'stdout' },
      statusLog: undefined,
      warnings: [],
    });
  });

  it('the help text names every log level and module', () => {
    for (const word of [...LOG_LEVELS, ...LOG_MODULES]) assert.ok(optionOf('log').summary.includes(word), word);
  });
});

describe('configuration: sources', () => {
  it('a flag beats the environment beats the file, option by option', async () => {
    const config = await resolved({
      flags: { port: '3001' },
      env: { FLOTILLA_SERVER_PORT: '3002', FLOTILLA_SERVER_ACTOR_ID: '7' },
      file: 'port: 3003\nactor-id: 8\nhttp-port: 5000\n',
    });
    assert.deepEqual([config.port, config.actor, config.httpPort], [3001, 7, 5000]);
  });

  it('the environment names the file, too', async () => {
    const config = await resolved({
      env: { FLOTILLA_SERVER_CONFIG: 'a.yaml' },
      readFile: (path) => (path === 'a.yaml' ? 'port: 3100' : ''),
    });
    assert.equal(config.port, 3100);
  });

  it('an empty variable is none', async () => {
    assert.equal((await resolved({ env: { FLOTILLA_SERVER_PORT: '' } })).port, 3000);
  });

  it('rate limits of the environment are those of the command line, though both have commas', async () => {
    const written = 'append=10/s,20/s:global';
    const { rateLimits } = await resolved({ env: { FLOTILLA_SERVER_RATE_LIMIT: written } });
    assert.equal(rateLimits.length, 2);
    assert.deepEqual((await resolved({ flags: { 'rate-limit': [written] } })).rateLimits, rateLimits);
  });

  it('repeatable options are lists: repeated flags, comma lists, YAML lists or one word', async () => {
    const expected = ['a:1', 'b:2'];
    const id = { 'actor-id': '1' } as const;
    assert.deepEqual(
      (await resolved({ flags: { ...id, 'peer-addr': ['a:1', 'b:2', 'a:1'] } })).peerAddresses,
      expected,
    );
    assert.deepEqual(
      (await resolved({ flags: id, env: { FLOTILLA_SERVER_PEER_ADDR: 'a:1, b:2,' } })).peerAddresses,
      expected,
    );
    assert.deepEqual((await resolved({ flags: id, file: 'peer-addr: ["a:1", "b:2"]' })).peerAddresses, expected);
    assert.deepEqual((await resolved({ flags: id, file: 'peer-addr: a:1' })).peerAddresses, ['a:1']);
  });

  it('each option has a variable of its own', () => {
    assert.equal(environmentName('max-cache-memory'), 'FLOTILLA_SERVER_MAX_CACHE_MEMORY');
    assert.equal(new Set(OPTION_NAMES.map(environmentName)).size, OPTION_NAMES.length);
  });

  it('a variable that looks like ours and is none is warned of; those of Kubernetes are not', async () => {
    const { warnings } = await resolved({
      env: {
        FLOTILLA_SERVER_PEER_ADRR: 'a:1',
        FLOTILLA_SERVER_SERVICE_HOST: '10.0.0.1',
        FLOTILLA_SERVER_PORT_3000_TCP: 'x',
        FLOTILLA_PORT: 'tcp://10.0.0.1:3000',
        FLOTILLA_MAX_AGE: '1d',
      },
    });
    assert.deepEqual(warnings, [
      'FLOTILLA_SERVER_PEER_ADRR is not a known setting and has no effect',
      'FLOTILLA_MAX_AGE has no effect; use FLOTILLA_SERVER_MAX_AGE',
    ]);
  });

  it('a port that Kubernetes has set is explained', async () => {
    await assertRejected(
      { env: { FLOTILLA_SERVER_PORT: 'tcp://10.0.0.1:3000' } },
      'FLOTILLA_SERVER_PORT',
      'enableServiceLinks',
    );
  });

  it('a problem names where the setting was given', async () => {
    await assertRejected({ flags: { port: 'x' } }, '--port: ', '"x"');
    await assertRejected({ env: { FLOTILLA_SERVER_PORT: 'x' } }, 'FLOTILLA_SERVER_PORT: ');
    await assertRejected({ file: '# first line\nport: x\n' }, 'port (f.yaml, line 2)');
  });

  it('all problems are told at once', async () => {
    const found = await problems({
      flags: { port: '65536', 'actor-id': '0' },
      env: { FLOTILLA_SERVER_MAX_AGE: 'long' },
      file: 'prot: 1\n',
    });
    assert.equal(found.length, 4, JSON.stringify(found));
  });
});

describe('configuration: file', () => {
  it('takes every option that is supported by its long name', async () => {
    const config = await resolved({ file: readFileSync(new URL('every-option.yaml', import.meta.url), 'utf8') });
    assert.deepEqual(config.peerAddresses, ['node2:3000', '[::1]:3000']);
    assert.deepEqual(config.logLevels, { default: 'warn', modules: { raft: 'debug' } });
    assert.equal(config.cacheBytes, 128 * 1024 * 1024);
    assert.equal(config.eventDataBytes, 4096);
    assert.equal(config.electionTimeoutMs, 2000);
    assert.equal(config.httpPort, undefined);
    assert.equal(config.insecure, true);
    assert.deepEqual(config.advertise, { host: 'node1', port: 3000 });
  });

  it('an empty one says nothing', async () => {
    assert.equal((await resolved({ file: '# nothing\n' })).port, 3000);
  });

  for (const [what, file, ...words] of [
    ['an unknown key', 'port: 1\nprot: 2\n', 'line 2', 'unknown setting "prot"', 'peer-addr'],
    ['a camel-case key', 'actorId: 2\n', '"actorId"'],
    ['a key of Object.prototype', '__proto__: 2\n', '"__proto__"'],
    ['the key config', 'config: other.yaml\n', '"config"'],
    ['a key twice', 'port: 1\nport: 2\n', 'line 2', 'unique'],
    ['broken YAML', 'port: [1\n', 'f.yaml'],
    ['a list', '- port\n', 'key: value'],
    ['a map as a value', 'port:\n  a: 1\n', 'port (f.yaml, line 1)', 'single value'],
    ['no value', 'port:\n', 'port (f.yaml, line 1)'],
    ['an unknown tag', 'port: !boom 1\n', 'line 1'],
    ['aliases without end', `peer-addr: [&a "a:1", ${'*a, '.repeat(40)}]\n`, 'line 1'],
    ['more than it may be long', `# ${'x'.repeat(LIMITS.configFileBytes)}`, 'exceeds the size limit'],
  ] as const) {
    it(`is refused with ${what}`, async () => {
      await assertRejected({ file }, ...words);
    });
  }

  it('is refused where it cannot be read, with the path', async () => {
    await assertRejected(
      {
        flags: { config: '/no/such' },
        readFile: () => {
          throw new Error('ENOENT');
        },
      },
      '--config /no/such',
      'ENOENT',
    );
  });
});

describe('configuration: values', () => {
  it('sizes take KiB, MiB, GiB or bytes', async () => {
    for (const [text, bytes] of [
      ['2097152', 2097152],
      ['2048KiB', 2097152],
      ['2 MiB', 2097152],
      ['1GiB', 1024 ** 3],
    ] as const) {
      assert.equal((await resolved({ flags: { 'segment-bytes': text } })).segmentBytes, bytes);
    }
    for (const text of ['', '1,5MiB', '2M', '-1MiB', '0x10', 'MiB', '999999999999999999']) {
      await assertRejected({ flags: { 'segment-bytes': text } }, '--segment-bytes', 'MiB');
    }
  });

  it('fixed words ignore case and take their common synonyms', async () => {
    const config = await resolved({ flags: { log: ['DEBUG,Raft=warning'] }, file: 'insecure: yes\nmax-age: None' });
    assert.deepEqual(config.logLevels, { default: 'debug', modules: { raft: 'warn' } });
    assert.deepEqual([config.insecure, config.retention], [true, {}]);
  });

  it('sizes have a range, which the message tells', async () => {
    await assertRejected({ flags: { 'segment-bytes': '1KiB' } }, 'from 1MiB to 1GiB');
    await assertRejected({ flags: { 'max-event-bytes': '17MiB' } }, 'to 16MiB');
    await assertRejected({ flags: { 'max-cache-memory': '0' } }, 'from 1MiB to 64GiB');
  });

  it('durations take ms, s, m, h, d and need one', async () => {
    for (const [text, ms] of [
      ['1500ms', 1500],
      ['2s', 2000],
      ['1m', 60_000],
    ] as const) {
      assert.equal((await resolved({ flags: { 'election-timeout': text } })).electionTimeoutMs, ms);
    }
    for (const text of ['1000', '1,5s', 's', '-1s', '1M', '2h'])
      await assertRejected({ flags: { 'election-timeout': text } }, '--election-timeout');
  });

  it('the watchdog and the replacing of members need at least a second, and 0 turns them off', async () => {
    const off = await resolved({ env: { FLOTILLA_SERVER_WATCHDOG_TIMEOUT: '0' }, flags: { 'replace-after': '0s' } });
    assert.deepEqual([off.watchdogTimeoutMs, off.replaceAfterMs], [undefined, undefined]);
    for (const option of ['watchdog-timeout', 'replace-after'])
      await assertRejected({ flags: { [option]: '999ms' } }, `--${option}`, 'from 1000ms');
  });

  it('an actor id is 1 to 65535', async () => {
    assert.equal((await resolved({ flags: { 'actor-id': '65535' } })).actor, 65535);
    for (const id of ['0', '65536', '-1', '1.5', '1e3', '', 'abc', '99999999999999999999']) {
      await assertRejected({ flags: { 'actor-id': id } }, '--actor-id', '1 to 65535');
    }
  });

  it('a port is 0 to 65535, and HTTP follows it by 1000', async () => {
    assert.equal((await resolved({ flags: { port: '3001' } })).httpPort, 4001);
    for (const port of ['65536', '-1', '3000x', '', ' ']) await assertRejected({ flags: { port } }, '--port', '65535');
  });

  it('port 0 takes any free one, and then HTTP is on only where it is asked for', async () => {
    assert.equal((await resolved({ flags: { port: '0' } })).httpPort, undefined);
    assert.equal((await resolved({ flags: { port: '0', 'http-port': '4000' } })).httpPort, 4000);
  });

  it('a port above 64535 needs an HTTP port of its own', async () => {
    await assertRejected({ flags: { port: '64536' } }, '--port', '--http-port');
    assert.equal((await resolved({ flags: { port: '64536', 'http-port': '0' } })).httpPort, undefined);
    await assertRejected({ flags: { port: '4000', 'http-port': '4000' } }, '--http-port', 'gRPC');
  });

  it('an origin is written as browsers send it', async () => {
    const written = ['https://shop.example', 'HTTP://Localhost:80/', 'http://[::1]:8080', 'app://x'];
    const expected = ['https://shop.example', 'http://localhost', 'http://[::1]:8080', 'app://x'];
    assert.deepEqual((await resolved({ flags: { 'cors-origin': written } })).corsOrigins, expected);
    for (const text of ['*', 'null', 'https://*.example', 'shop.example', 'shop.example:443', 'https://a.example/b'])
      await assertRejected({ flags: { 'cors-origin': [text] } }, '--cors-origin', 'not a valid origin');
  });

  it('log settings are levels and module=level; the last one for a module holds', async () => {
    const { logLevels } = await resolved({ flags: { log: ['warn', 'raft=debug', 'raft=error', 'api=silent'] } });
    assert.deepEqual(logLevels, { default: 'warn', modules: { raft: 'error', api: 'silent' } });
    await assertRejected({ flags: { log: ['loud'] } }, '--log', '"loud"', 'debug, info');
    await assertRejected({ flags: { log: ['raff=debug'] } }, '"raff"', 'raft');
    await assertRejected({ flags: { log: ['constructor=debug'] } }, '"constructor"');
    await assertRejected({ flags: { log: ['=debug'] } }, '""');
  });

  it('a flag without a value is true or false elsewhere', async () => {
    assert.equal((await resolved({ env: { FLOTILLA_SERVER_INSECURE: '1' } })).insecure, true);
    assert.equal((await resolved({ file: 'insecure: false' })).insecure, false);
    await assertRejected({ env: { FLOTILLA_SERVER_INSECURE: 'maybe' } }, 'FLOTILLA_SERVER_INSECURE', 'true');
  });

  it('retention has no bound unless it is given one', async () => {
    assert.deepEqual((await resolved({})).retention, {});
    const { retention } = await resolved({ flags: { 'max-events': '5', 'max-age': '7d' }, file: 'max-bytes: 1GiB' });
    assert.deepEqual(retention, { maxEvents: 5, maxBytes: 1024 ** 3, maxAgeMs: 7 * 86_400_000 });
    await assertRejected({ flags: { 'max-events': '0' } }, '--max-events', 'from 1 to');
    await assertRejected({ file: 'max-events: 100.000' }, 'max-events', 'thousands or decimals');
    await assertRejected({ flags: { 'max-age': '7' } }, '--max-age', 'duration');
    await assertRejected({ file: 'max-bytes: many' }, 'max-bytes', 'size');
  });
});

describe('configuration: election', () => {
  it('an election time-out holds at least two heartbeats', async () => {
    await assertRejected(
      { flags: { 'heartbeat-interval': '600ms' } },
      '--election-timeout',
      '--heartbeat-interval',
      '600ms',
    );
    await assertRejected(
      { flags: { 'election-timeout': '150ms' }, env: { FLOTILLA_SERVER_HEARTBEAT_INTERVAL: '80ms' } },
      'FLOTILLA_SERVER_HEARTBEAT_INTERVAL',
    );
    assert.equal(
      (await resolved({ flags: { 'election-timeout': '100ms', 'heartbeat-interval': '50ms' } })).heartbeatIntervalMs,
      50,
    );
  });
});
