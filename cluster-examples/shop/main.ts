/** Runs the shop on a store inside this process. See README.md. */
import { once } from 'node:events';
import { open } from 'flotilla';
import { serverFor } from './http.ts';
import type { Payments } from './order-process.ts';
import { Database } from './overview.ts';
import { migrateShop, startShop } from './shop.ts';

const { PORT = '8080', CONSOLE_PORT = '4000', DATA_DIR = '.flotilla/shop' } = process.env;

/** A fake payment provider that declines charges above 100 euros. */
const payments: Payments = {
  charge: async (order, cents) => ({ status: cents > 10_000 ? 'declined' : 'paid', charge: `charge-${order}` }),
  refund: async (charge) => console.log(`refunded ${charge}`),
};

const store = await open({
  dataDir: DATA_DIR,
  httpPort: Number(CONSOLE_PORT),
});
const client = store.connect({ aggregateCacheBytes: 16 * 1024 * 1024 });
if (process.argv[2] === 'migrate') await migrateShop(client);
else await serve();
await store.close();

async function serve() {
  const shop = await startShop(client, new Database(), payments);
  const server = serverFor(shop).listen(Number(PORT), '127.0.0.1');
  await once(server, 'listening');
  console.log(`The shop is at http://127.0.0.1:${PORT}, and its events are at http://127.0.0.1:${CONSOLE_PORT}`);

  await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]);
  await once(server.close(), 'close');
  await shop.stop();
}
