/**
 * Measures the web console's responsiveness and memory on a large stream and under a fast tail. It needs Chromium.
 *
 *   node --import tsx bench/console.ts [--events 1000000] [--namespaces 100000] [--rate 10000] [--seconds 30]
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import type { FlotillaClient } from '../src/client/index.js';
import { launchChromium } from '../test/support/browser/chromium.js';
import { consoleUrl, Tab } from '../test/support/browser/tab.js';
import { Cluster } from '../test/support/processes/cluster.js';

const option = (value: number) => ({ type: 'string', default: String(value) }) as const;
const { values } = parseArgs({
  options: { events: option(1_000_000), namespaces: option(100_000), rate: option(10_000), seconds: option(30) },
});
let produced = 0;

async function append(client: FlotillaClient, length: number): Promise<void> {
  const next = () => ({
    namespace: `/orders/${produced++ % Number(values.namespaces)}`,
    type: 'placed',
    data: { number: produced, note: 'x'.repeat(70) },
  });
  await client.append(Array.from({ length }, next));
}

async function measure(tab: Tab, step: string, run: () => Promise<unknown>, expected: string): Promise<void> {
  await tab.page.evaluate('longestTaskMs = 0');
  const startMs = performance.now();
  await run();
  await tab.sees(expected);
  const tookMs = Math.round(performance.now() - startMs);
  const longestTaskMs = await tab.page.evaluate('longestTaskMs || "<50"');
  const devTools = await tab.page.context().newCDPSession(tab.page);
  await devTools.send('HeapProfiler.collectGarbage');
  const heapMiB = Number(((await devTools.send('Runtime.getHeapUsage')).usedSize / 2 ** 20).toFixed(1));
  const { nodes: domNodes } = await devTools.send('Memory.getDOMCounters');
  console.log(JSON.stringify({ step, tookMs, longestTaskMs, heapMiB, domNodes }));
}

/** The step ends when the last event is shown, so any time beyond `seconds` is lag. */
async function tail(client: FlotillaClient, seconds: number, marker: string): Promise<void> {
  const startMs = performance.now();
  for (let tick = 1; tick <= seconds * 10; tick++) {
    await append(client, Number(values.rate) / 10);
    await sleep(Math.max(0, startMs + tick * 100 - performance.now()));
  }
  await client.produce({ namespace: marker });
}

const cluster = await Cluster.plan({ nodes: 1 });
try {
  await cluster.start();
  const client = cluster.client();
  await client.produce({ namespace: '/large', data: JSON.stringify(new Array(2 ** 19 - 1).fill(7)) });
  while (produced < Number(values.events)) await append(client, 5000);
  await using browser = await launchChromium();
  await using tab = await Tab.open(browser, consoleUrl(cluster.node(1)), '#/streams');
  await tab.sees('1 stream');
  await tab.page.evaluate(`new PerformanceObserver((list) => {
    longestTaskMs = Math.max(window.longestTaskMs ?? 0, ...list.getEntries().map(({ duration }) => duration));
  }).observe({ type: 'longtask' })`);
  const go = (query: string) => () => tab.go(`#/streams/default/events?${query}`);
  await measure(tab, 'newest page', go(''), `"number":${produced},`);
  await measure(tab, 'count and expand namespaces', () => tab.page.locator('.tree-row button').click(), 'More');
  await measure(tab, 'oldest page', go('after=start'), '"number":1,');
  await measure(tab, 'one namespace', go('glob=/orders/777'), '"number":778,');
  await measure(tab, '1 MiB event as JSON', go('event=1.1'), 'Part 1');
  await measure(tab, '1 MiB event as hex', go('event=1.1&view=hex'), '000010');
  await go('live=true')();
  const seconds = Number(values.seconds) / 2;
  for (const half of ['first', 'second'])
    await measure(
      tab,
      `tail at ${values.rate}/s, ${half} ${seconds} s`,
      () => tail(client, seconds, `/${half}`),
      `/${half}`,
    );
  console.log((await tab.page.getByText('to keep up').allInnerTexts()).join());
} finally {
  await cluster.close();
}
