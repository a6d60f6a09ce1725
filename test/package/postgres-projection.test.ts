/** Runs cluster-examples/projection with the packed package against a real PostgreSQL server. */
import assert from 'node:assert/strict';
import { copyFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient } from '../../src/client/index.js';
import { withReadyCluster } from '../support/processes/cluster.js';
import { CommandProcess } from '../support/processes/command-process.js';
import { startPostgres } from '../support/processes/postgres.js';
import { scaled } from '../support/scale.js';
import { until } from '../support/until.js';
import { packedPackage, ROOT } from './packed-package.js';

const { folder } = await packedPackage();
symlinkSync(join(ROOT, 'node_modules/pg'), join(folder, 'node_modules/pg'));
copyFileSync(join(ROOT, 'cluster-examples/projection/totals.mjs'), join(folder, 'totals.mjs'));

const FAULTS = scaled(20, 200);
const TOTALS = 'SELECT * FROM customer_totals ORDER BY customer';
/** Lengthens transactions, so that most faults interrupt one. */
const SLOW_WRITES = `
  CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.01); RETURN NULL; END';
  CREATE TRIGGER slow AFTER INSERT ON customer_totals EXECUTE FUNCTION slow()`;

/** Appends orders until the signal is aborted, and returns the expected rows. */
async function placeOrders(client: FlotillaClient, signal: AbortSignal): Promise<string[]> {
  const sums = Array.from({ length: 10 }, () => 0);
  let rounds = 0;
  for (; !signal.aborted; rounds++) {
    const orders = sums.map((sum, at) => {
      const cents = 1 + ((rounds * 7919 + at) % 10_007);
      sums[at] = sum + cents;
      return { namespace: `/orders/${rounds}`, data: { customer: `c${at}`, cents } };
    });
    await Promise.all([client.append([...orders, { namespace: '/other' }]), sleep(10)]);
  }
  return sums.map((sum, at) => `c${at}|${rounds}|${sum}`);
}

test(
  `the totals are exact after the active instance is killed or paused ${FAULTS} times under load`,
  withReadyCluster({ nodes: 1 }, async (cluster, context) => {
    await using postgres = await startPostgres();
    const client = cluster.client({ timeoutMs: 60_000 });
    const projection = client.projection('customer-totals');
    const env = { FLOTILLA_HOSTS: cluster.node(1).address, LEASE_MS: '500', ...postgres.env };
    const start = (...args: string[]): CommandProcess => {
      const started = new CommandProcess(process.execPath, ['totals.mjs', ...args], { cwd: folder, env });
      context.after(() => started.kill('SIGKILL'));
      return started;
    };
    const instances = [start(), start(), start()];
    await projection.waitFor();
    postgres.query(SLOW_WRITES);

    const stop = new AbortController();
    context.after(() => stop.abort());
    const load = placeOrders(client, stop.signal);
    load.catch(() => undefined);
    for (let fault = 0; fault < FAULTS; fault++) {
      const active = await until('an instance is active', async () => {
        const { instance } = await projection.info();
        return instances.find(({ pid }) => String(pid) === instance?.split('-').at(-2));
      });
      active.kill(fault % 2 === 0 ? 'SIGKILL' : 'SIGSTOP');
      if (fault % 2 === 0) instances[instances.indexOf(active)] = start();
      // Only a successor can handle an order that is placed after the fault.
      const { id } = await client.produce({ namespace: '/orders/x', data: { customer: 'x', cents: 1 } });
      await projection.waitFor(id);
      active.kill('SIGCONT');
    }
    stop.abort();
    const expected = [...(await load), `x|${FAULTS}|${FAULTS}`];
    await projection.waitFor();
    assert.deepEqual(postgres.query(TOTALS), expected);

    postgres.query('UPDATE customer_totals SET cents = 0');
    const { code, stdout, stderr } = await start('--rebuild').result();
    assert.equal(code, 0, stderr);
    assert.match(stdout, /\b([1-9]\d*) of \1\n$/);
    assert.deepEqual(postgres.query(TOTALS), expected);
    context.diagnostic(`${postgres.query('SELECT sum(orders) FROM customer_totals')} orders`);
  }),
);
