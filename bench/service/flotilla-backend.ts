import { createRequire } from 'node:module';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Event, FlotillaClient } from '../../src/client/index.js';
import { type Address, type Backend, type Deposit, deposit, type Job, token } from './backend.js';

const require = createRequire(import.meta.url);
const ACCOUNTS = '/accounts/**';

const add = (balance: number, event: Event): number => balance + (event.json() as Deposit).amount;
const depositTo = (account: string) => ({ namespace: `${account}/deposited`, data: deposit() });

export function connect({ checkout, hosts }: Address): Backend {
  // The built client is what applications run.
  const built: { FlotillaClient: typeof FlotillaClient } = require(join(checkout, 'dist/client.cjs'));
  return backendOf(new built.FlotillaClient({ hosts }));
}

/** `signal` stops the workers and projections. If one fails, its rejection is unhandled and ends the process. */
export function backendOf(client: FlotillaClient, signal?: AbortSignal): Backend {
  return {
    fill: (accounts) => client.append(accounts.map(depositTo)),
    // The index merges after an import.
    settle: (pauseSeconds) => sleep(1000 * pauseSeconds),
    load: (account) => client.aggregate(account, 0, add).read(),
    command: (account) => client.aggregate(account, 0, add).change(() => [depositTo(account)]),
    enqueue: (data) => client.produce({ namespace: `/jobs/${token()}`, data }),
    async startWorker(handler) {
      void client.group('jobs', { glob: '/jobs/*' }).run(({ event }) => handler(event.json() as Job), { signal });
    },
    async subscribe(name, handler) {
      const projection = client.projection(name, { glob: ACCOUNTS });
      let isLive = false;
      const project = (events: readonly Event[]): void => {
        if (isLive) for (const event of events) handler(event.json() as Deposit);
      };
      await new Promise((onActive) => void projection.run(project, { onActive, signal }));
      await projection.waitFor();
      isLive = true;
      const group = client.group(name, { glob: ACCOUNTS, start: 'end' });
      await group.create();
      void group.run(({ event }) => handler(event.json() as Deposit), { signal });
    },
  };
}
