// Usage: npm run setup && node bench/hidden-events.mjs [ROUNDS]
// Whether time tells a caller that is limited to /a/** of other events. It makes pairs of calls that differ only in
// what is hidden from it, in turn: the first meets some of 100,000 hidden events, the second none. One JSON object a
// line, with the quartiles of both in milliseconds.
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';
import { scratchKey } from './cluster-key.mjs';
import { print, quantile } from './slices.mjs';

const rounds = Number(process.argv[2] ?? 40);
const { keyFile, ca, identity, removeKey } = await scratchKey();

/** A refusal is an answer, too. */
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
