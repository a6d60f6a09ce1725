import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Event, FlotillaClient } from '../../src/client/index.ts';
import { builtClient } from '../harness/built-client.ts';
import { type Address, type Backend, type Deposit, deposit, type Job, token } from './backend.ts';
import { DEPOSIT_SCHEMA, typedDeposit } from './typed-deposit.ts';

const ACCOUNTS = '/accounts/**';
const DEPOSITED = '/accounts/{id}/deposited';

const add = (balance: number, event: Event): number => balance + (event.json() as Deposit).amount;
const depositTo = (account: string) => ({ namespace: `${account}/deposited`, data: deposit() });

export function connect({ checkout, hosts, credentials }: Address, isTyped: boolean): Backend {
  // The built client is what applications run.
  const built = builtClient(checkout);
  const client = new built.FlotillaClient({ hosts, ...credentials });
  return { ...backendOf(client), ...(isTyped && typedWrites(built, client)) };
}

function typedWrites(built: ReturnType<typeof builtClient>, client: FlotillaClient): Pick<Backend, 'fill' | 'command'> {
  const events = built.defineEvents({
    [DEPOSITED]: { data: DEPOSIT_SCHEMA, tags: ({ data }) => ({ user: data.user }) },
  });
  const balance = events.aggregate('/accounts/{id}', {
    initial: () => 0,
    evolve: { [DEPOSITED]: (total, { data }) => total + data.amount },
  });
  const bank = client.typed(events);
  const paramsOf = (account: string) => ({ id: account.slice('/accounts/'.length) });
  const deposited = (account: string) => events.event(DEPOSITED, paramsOf(account), typedDeposit());
  return {
    fill: (accounts) => bank.append(accounts.map(deposited)),
    command: (account) =>
      bank.aggregate(balance, paramsOf(account)).change(() => [deposited(account)], { idempotencyKey: randomUUID() }),
  };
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
