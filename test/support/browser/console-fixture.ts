import { after, before } from 'node:test';
import type { Browser } from 'playwright-core';
import { Cluster, type ClusterOptions } from '../processes/cluster.ts';
import { launchChromium } from './chromium.ts';
import { consoleUrl, Tab } from './tab.ts';

interface ConsoleFixture {
  readonly cluster: () => Cluster;
  /** Opens the console of node 1, or the one at `base`. */
  readonly open: (path?: string, base?: string) => Promise<Tab>;
}

/** One cluster and one browser for all tests of a suite. */
export function consoleFixture(options: ClusterOptions): ConsoleFixture {
  let cluster: Cluster;
  let browser: Browser;
  before(async () => {
    cluster = await Cluster.plan(options);
    browser = await launchChromium();
    await cluster.start();
  });
  after(() => Promise.all([browser?.close(), cluster?.close()]));
  return { cluster: () => cluster, open: (path, base = consoleUrl(cluster.node(1))) => Tab.open(browser, base, path) };
}
