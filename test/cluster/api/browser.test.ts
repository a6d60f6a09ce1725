/** Uses a real browser: `chromium` on the PATH, or the program named by CHROMIUM. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { blocksOf } from '../../support/docs.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { CommandProcess } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

const OPTIONS = [
  ...['--headless', '--disable-gpu', '--disable-quic', '--no-first-run', '--disable-sync', '--disable-dev-shm-usage'],
  ...['--disable-background-networking', '--disable-component-update', '--remote-debugging-port=0'],
  // Chromium refuses to run as root with its sandbox.
  ...(process.getuid?.() === 0 ? ['--no-sandbox'] : []),
];

/** Returns a page that tails a node over SSE and WebSocket and keeps posting the received ids to its own server. */
function pageFor(node: ClusterNode): string {
  return `<!doctype html><script type="module">
    const heard = { source: [], socket: [], troubles: [] };
    console.warn = (text) => heard.troubles.push(text);
    const source = new EventSource('http://127.0.0.1:${node.port + 1000}/v1/streams/default/events');
    source.onmessage = ({ data }) => heard.source.push(JSON.parse(data).id);
    source.onerror = () => source.readyState === EventSource.CLOSED && console.warn('the EventSource has given up');
    ${blocksOf('guides/websockets.md', node).find(({ language }) => language === 'js')?.text}
    follow(({ id }) => heard.socket.push(id));
    for (;;) {
      await fetch('/', { method: 'POST', body: JSON.stringify(heard) }).catch((error) => console.warn(String(error)));
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
  </script>`;
}

test("a browser's EventSource and WebSocket receive each event once even if their node is killed", async (context) => {
  let page = '';
  let heard = { source: [], socket: [], troubles: [] };
  const site = createServer((request, response) => {
    const answer = (body: string): void => {
      if (body !== '') heard = JSON.parse(body);
      response.writeHead(200, { 'content-type': 'text/html' }).end(page);
    };
    text(request).then(answer, () => response.destroy());
  });
  await once(site.listen(0, '127.0.0.1'), 'listening');
  context.after(() => site.close());
  const origin = `http://127.0.0.1:${(site.address() as AddressInfo).port}`;

  await withCluster({ args: ['--cors-origin', origin] }, async (cluster) => {
    const node = cluster.node(1);
    node.start();
    page = pageFor(node);
    const profile = join(cluster.dataDir, '..', 'browser');
    const args = [...OPTIONS, `--user-data-dir=${profile}`, origin];
    const browser = new CommandProcess(process.env['CHROMIUM'] ?? 'chromium', args, {
      env: { XDG_CONFIG_HOME: profile },
    });
    // The summary goes last because every report shows the last line of a failure.
    const state = (): string =>
      `${browser.stderr}\nEventSource ${heard.source.length}, WebSocket ${heard.socket.length}; ${heard.troubles}`;
    await until('the forming node has rejected the page', () => heard.troubles.length > 0, { state });
    await cluster.start();
    const client = cluster.client();
    const ids: string[] = [];
    const produce = async (): Promise<void> => {
      for (let at = 0; at < 30; at++) ids.push((await client.produce({ namespace: `/orders/${at}` })).id);
    };
    const hearsAll = async (): Promise<void> => {
      const hasAll = (): boolean => Math.min(heard.source.length, heard.socket.length) >= ids.length;
      await until('the page has received all events', hasAll, { state });
      assert.deepEqual([heard.source, heard.socket], [ids, ids]);
    };
    await produce();
    await hearsAll();
    for (const killed of [[node], cluster.nodes]) {
      await produce();
      await Promise.all(killed.map((each) => each.kill()));
      await Promise.all([cluster.start(), produce()]);
      await hearsAll();
    }
    browser.kill('SIGTERM');
    await browser.ended;
  })(context);
});
