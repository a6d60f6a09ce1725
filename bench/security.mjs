// Usage: npm run setup && node bench/security.mjs [PAIRS]
// Measures the cost of TLS and authorization. It alternates time slices between two clusters of three replicas: an
// unsecured one, and one with a cluster key and a producer restricted to some namespaces. Even identical clusters
// differ for their whole lifetime, so it measures several pairs (default: 3). Prints JSON lines with quartiles.
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';
import { scratchKey } from './cluster-key.mjs';
import { alternate, print } from './slices.mjs';

const data = Buffer.alloc(128, 65);
const batch = Array.from({ length: 480 }, (_, n) => ({ namespace: `/s/a/${n % 10}`, data }));

const { keyFile, ca, identity, removeKey } = await scratchKey();

async function limitedClient({ hosts }) {
  const admin = new FlotillaClient({ hosts, ca, identity });
  const { secret } = await admin.access.createKey('bench', [{ actions: ['append'], namespaces: ['/s/**'] }]);
  await admin.close();
  // A new key reaches every node within a second.
  await sleep(1000);
  return new FlotillaClient({ hosts, ca, apiKey: secret });
}

for (let pair = 0; pair < Number(process.argv[2] ?? 3); pair++) {
  const [plain, secured] = await Promise.all([
    startCluster({ portBase: 7700 }),
    startCluster({ portBase: 7710, serverArguments: ['--cluster-key', keyFile], ca }),
  ]);
  try {
    const clients = [new FlotillaClient({ hosts: plain.hosts }), await limitedClient(secured)];
    const compare = (call, options) => alternate(...clients.map((client) => () => call(client)), options);
    print({
      load: 'one in flight',
      ...(await compare((client) => client.produce(batch[0]), { inFlight: 1, warmUpMs: 10_000 })),
    });
    print({ load: 'batches', ...(await compare((client) => client.append(batch), { inFlight: 8 })) });
    await Promise.all(clients.map((client) => client.close()));
  } finally {
    await Promise.all([plain.stop(), secured.stop()]);
  }
}
await removeKey();
