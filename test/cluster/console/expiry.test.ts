import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { FlotillaClient } from '../../../src/client/index.ts';
import { GuestNode } from '../../../src/node/embedded/index.ts';
import { configOf } from '../../../src/node/embedded/options.ts';
import { HOST } from '../../../src/node/environment.ts';
import { SkippingClock } from '../../../src/testing/skipping-clock.ts';
import { launchChromium } from '../../support/browser/chromium.ts';
import { Tab } from '../../support/browser/tab.ts';
import { freePorts } from '../../support/processes/free-ports.ts';

const DAY_MS = 86_400_000;

test('the console previews a maximum age, and shows events expire', async (context) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'flotilla-expiry-'));
  const [port, httpPort] = await freePorts(2);
  const streamClock = new SkippingClock();
  const clock = new SkippingClock({ streamClock });
  const config = await configOf({ dataDir, host: '127.0.0.1', port, httpPort });
  const node = await GuestNode.start(config, { ...HOST, clock });
  context.after(async () => {
    await node.kill();
    for (const each of [clock, streamClock]) each.stop();
    rmSync(dataDir, { recursive: true });
  });
  await using client = new FlotillaClient({ hosts: [`127.0.0.1:${port}`] });
  for (const namespace of ['/old', '/recent']) {
    await client.produce({ namespace });
    streamClock.skip(2 * DAY_MS);
  }
  await using browser = await launchChromium();
  await using tab = await Tab.open(browser, `http://127.0.0.1:${httpPort}/`, '#/streams/default/settings');
  await tab.submit('Edit retention', { 'Maximum age': '3' });
  await tab.sees('deletes 1 event from stream default, up to id 1.1, and keeps 1 event', tab.dialog);
  await tab.submit(undefined, { "Type the stream's name to confirm": 'default' });
  await tab.sees('3 d', tab.card('Retention'));
  streamClock.skip(DAY_MS / 2);
  await tab.sees(/Events\s+1\s.*First id\s+2\.1/s);
  streamClock.skip(DAY_MS);
  await tab.sees(/Events\s+0\s/);
});
