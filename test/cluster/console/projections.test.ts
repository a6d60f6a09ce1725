import assert from 'node:assert/strict';
import { once } from 'node:events';
import { describe, it } from 'node:test';
import type { Event } from '../../../src/client/index.ts';
import { shortId } from '../../../web/ui/format.ts';
import { Database, fill, retain, start } from '../../features/derived/fixture.ts';
import { consoleFixture } from '../../support/browser/console-fixture.ts';
import { MARKUP } from '../../support/browser/tab.ts';
import { firstBatchId, ordinalOf } from '../../support/ids.ts';

describe('projections in the console', () => {
  const { cluster, open } = consoleFixture({ nodes: 1, isEmbedded: true });
  const newStream = async (stream: string) => {
    const client = cluster().client({ stream });
    await client.createStream(stream);
    return client;
  };

  it('finds a failing projection, shows its error, skips the event, and shows the lag drain', async (context) => {
    const client = await newStream('shop');
    await using tab = await open('#/streams/shop/events');
    await tab.link('Projections').click();
    await tab.sees('No projections');
    await fill(client, '/orders/1', 5);
    const bad = shortId((await client.produce({ namespace: '/orders/2', data: 'the bad order' })).id);
    await fill(client, '/orders/3', 4);
    const rows = new Set<number>();
    const handle = (events: Event[]): void => {
      if (events.some(({ namespace }) => namespace === '/orders/2')) throw new Error(`no such customer ${MARKUP}`);
      for (const counter of events.map(ordinalOf)) rows.add(counter);
    };
    context.after(start(client.projection('totals', { glob: '/orders/*' }), handle, { onError: () => undefined }).stop);
    await tab.sees(/Failing\s+5\s/, tab.row('totals'));
    await tab.sees(`no such customer ${MARKUP}`, tab.row('totals'));
    await tab.checkAccessibility();

    await tab.link('Overview').click();
    await tab.link('Open projection', tab.card('Diagnostics')).click();
    await tab.sees('None between retries. Last attempt', tab.card('Details'));
    await tab.sees(/Namespace\s+\/orders\/2/, tab.card('Failure'));
    await tab.sees(`no such customer ${MARKUP}`, tab.card('Failure'));
    await tab.link(bad, tab.card('Failure')).click();
    await tab.sees('the bad order', tab.dialog);
    await tab.button('Close').click();
    await tab.checkAccessibility();
    await tab.button('Skip event').click();
    await tab.sees('this event in /orders/2 and', tab.dialog);
    await tab.submit(undefined);
    await tab.sees(/Running.*Lag\s+0\s/s);
    await tab.sees(new RegExp(`Skipped events\\s+${bad}`), tab.card('Details'));
    assert.deepEqual([...rows], [1, 2, 3, 4, 5, 7, 8, 9, 10]);
  });

  it('reports when no instance retries a failing projection', async () => {
    const client = await newStream('abandoned');
    await fill(client, '/a', 1);
    const projection = client.projection('totals');
    const failure = new Error('no database');
    const fail = (): never => {
      throw failure;
    };
    await assert.rejects(projection.run(fail, { onError: fail }), failure);
    await using tab = await open('#/streams/abandoned/projections/totals');
    await tab.page.clock.setFixedTime(Date.now() + 60_000);
    await tab.sees(/Failing, not retrying.*No instance is retrying.*None\. Last attempt [\d.]+ min ago/s);
    await tab.submit('Skip event');
    await tab.sees('Waiting for an instance');
  });

  it('shows the progress of a rebuild, and can reposition and delete a projection', async (context) => {
    const client = await newStream('rebuilt');
    await fill(client, '/a', 4);
    const projection = client.projection('search');
    const proceed = new AbortController();
    context.after(() => proceed.abort());
    const handled: number[] = [];
    const handle = async ([event]: Event[]): Promise<void> => {
      if (handled.length === 7 && !proceed.signal.aborted) await once(proceed.signal, 'abort');
      handled.push(event?.counter ?? 0);
    };
    const { done } = start(projection, handle, { batchSize: 1 });
    await projection.waitFor();
    await using tab = await open('#/streams/rebuilt/projections/search');
    await tab.submit('Rebuild');
    await tab.sees(new RegExp(`Catching up.*75%\\s+3 of 4 events.*1 event from ${shortId(firstBatchId(4))}`, 's'));
    await tab.checkAccessibility();
    proceed.abort();
    await tab.sees(/Running.*Lag\s+0\s/s);

    await tab.submit('Seek', { 'Continue after event': MARKUP });
    await tab.sees('is not an event id', tab.dialog);
    await tab.submit(undefined, { 'Continue after event': shortId(firstBatchId(2)) });
    await tab.sees(`continues after event ${shortId(firstBatchId(2))}`);
    await projection.waitFor();
    assert.deepEqual(handled, [1, 2, 3, 4, 1, 2, 3, 4, 3, 4]);

    await tab.submit('Delete');
    await tab.sees('No projections');
    await assert.rejects(done, { code: 'NOT_FOUND' });
  });

  it('explains missing events, and rebuilds from the retained ones only on request', async (context) => {
    const client = await newStream('overtaken');
    const [projection, database] = [client.projection('totals'), new Database()];
    const first = database.run(projection);
    await projection.waitFor(await fill(client, '/a', 1));
    await first.stop();
    await fill(client, '/a', 4);
    await retain(client, 2);
    await using tab = await open('#/streams/overtaken/projections/totals');
    await tab.sees(/Events missing.*Retention has removed events/s);
    await tab.checkAccessibility();
    await tab.submit('Rebuild');
    await tab.sees('would be incomplete', tab.dialog);
    await tab.submit(undefined, { 'Rebuild even if retention has removed events': true });
    await tab.sees('Not started');
    context.after(database.run(projection).stop);
    await tab.sees(/Running.*Lag\s+0\s/s);
    assert.deepEqual(database.tables.counters, [4, 5]);
  });
});
