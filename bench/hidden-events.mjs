// Usage: npm run setup && node bench/hidden-events.mjs [ROUNDS]
// Measures whether response times reveal hidden events to a caller that is restricted to /a/**. It alternates between
// pairs of calls that differ only in hidden data: the first matches 100,000 hidden events, and the second none. Prints
// one JSON line per pair, with the quartiles of both in milliseconds.
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';
import { scratchKey } from './cluster-key.mjs';
import { print, quantile } from './slices.mjs';

const rounds = Number(process.argv[2] ?? 40);
const { keyFile, ca, identity, removeKey } = await scratchKey();

/** Times a call. NOT_FOUND and PERMISSION_DENIED count as normal responses. */
async function timeOf(call) {
  const startMs = performance.now();
  try {
    const answer = await call();
    if (answer?.[Symbol.asyncIterator] !== undefined) for await (const _ of answer);
  } catch (error) {
    if (error.code !== 'NOT_FOUND' && error.code !== 'PERMISSION_DENIED') throw error;
  }
  return performance.now() - startMs;
}

const cluster = await startCluster({ size: 1, serverArguments: ['--cluster-key', keyFile], ca });
try {
  const { hosts } = cluster;
  const admin = new FlotillaClient({ hosts, ca, identity });
  const [cause, childless] = (await admin.append([{ namespace: '/a/cause' }, { namespace: '/a/childless' }])).ids();
  const hidden = { namespace: '/b/there', type: 'there', data: 'there', parentId: cause };
  for (let sent = 0; sent < 100_000; sent += 1000) await admin.append(Array.from({ length: 1000 }, () => hidden));
  const { secret } = await admin.access.createKey('limited', [{ actions: ['read'], namespaces: ['/a/**'] }]);
  const client = new FlotillaClient({ hosts, ca, apiKey: secret });
  const pairs = {
    trace: [cause, childless].map((id) => () => client.trace(id)),
    'read by namespace': ['/b/there', '/b/absent'].map((glob) => () => client.read({ glob })),
    'read by type': ['there', 'absent'].map((type) => () => client.read({ types: [type] })),
    namespaces: ['/b/**', '/c/**'].map((glob) => () => client.namespaces(glob)),
  };
  for (const [call, pair] of Object.entries(pairs)) {
    const times = [[], []];
    for (let round = 0; round < rounds; round++)
      for (const side of round % 2 === 0 ? [0, 1] : [1, 0]) times[side].push(await timeOf(pair[side]));
    const [hiddenMs, noneMs] = times.map((ms) => [0.25, 0.5, 0.75].map((at) => Number(quantile(ms, at).toFixed(1))));
    print({ call, hiddenMs, noneMs });
  }
  await Promise.all([admin.close(), client.close()]);
} finally {
  await cluster.stop();
  await removeKey();
}
