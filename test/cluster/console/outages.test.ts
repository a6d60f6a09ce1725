import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { consoleFixture } from '../../support/browser/console-fixture.ts';
import { consoleUrl } from '../../support/browser/tab.ts';

describe('the console during outages', () => {
  const fixture = consoleFixture({});

  it('tails every event once across a killed leader, a lost quorum and restarts', async () => {
    const cluster = fixture.cluster();
    const client = cluster.client();
    await using onLeader = await fixture.open('#/streams/default/events?live=true', consoleUrl(await cluster.leader()));
    const leader = cluster.nodes.find((node) => onLeader.page.url().startsWith(consoleUrl(node)));
    const [survivor, third] = cluster.nodes.filter((node) => node !== leader);
    assert.ok(leader && survivor && third);
    await using tab = await fixture.open('#/streams/default/events?live=true', consoleUrl(survivor));
    const expected: string[] = [];
    const produce = async (count: number): Promise<void> => {
      const namespaces = Array.from({ length: count }, (_, at) => `/n/${expected.length + at}`);
      await client.append(namespaces.map((namespace) => ({ namespace })));
      expected.unshift(...namespaces.reverse());
    };
    await produce(5);
    await Promise.all([tab.lists(expected), onLeader.lists(expected)]);

    await leader.kill();
    // Produce more events than a new tail would fetch, so that the console must resume from its position.
    await produce(70);
    await tab.lists(expected);
    await tab.sees(`Node ${leader.actor} is down`);
    await onLeader.sees('Connection lost');

    await client.group('audit').create();
    await tab.page.locator('.event-link').first().click();
    await tab.sees('Waiting', tab.card('Job of audit'));
    await third.kill();
    await tab.sees(/state of this event's jobs is unavailable: \S/, tab.card('Jobs'));
    await tab.button('Close').click();
    await tab.link('Overview').click();
    await tab.sees('No quorum for 1 stream: default');
    await tab.sees('Down', tab.row(`Node ${third.actor}`));
    await tab.sees(new RegExp(`Failure[^]*node ${third.actor}`), tab.card('Diagnostics'));
    await tab.checkAccessibility();

    await cluster.start();
    await produce(5);
    await onLeader.lists(expected);
    await onLeader.page.getByText('Connection lost').waitFor({ state: 'detached' });
    await tab.sees(/Healthy[\s\S]*In sync[\s\S]*iB free/, tab.row(`Node ${leader.actor}`));
    await tab.page.getByText('No quorum for').waitFor({ state: 'detached' });
  });

  it('shows what a total loss would cost', async () => {
    const cluster = fixture.cluster();
    await using tab = await fixture.open('');
    await tab.sees('No backup recorded', tab.card('Backup'));
    await cluster.command(cluster.node(1), ['backup', '--all', join(cluster.dataDir, '..', 'backup')]);
    await cluster.client().produce({ namespace: '/later' });
    await tab.page.reload();
    await tab.sees(/default.*The last \d/s, tab.card('Backup'));
    await tab.checkAccessibility();
  });

  it('charts the traffic of other nodes', async () => {
    const cluster = fixture.cluster();
    const [follower] = await cluster.followers();
    await using tab = await fixture.open('', follower && consoleUrl(follower));
    const client = cluster.client();
    const appends: Promise<unknown>[] = [];
    const load = setInterval(() => appends.push(client.produce({ namespace: '/load' })), 100);
    try {
      await tab.sees(/Appended [1-9]/, tab.card('Throughput'));
      await tab.sees(/Median [\d.]+ m?s/, tab.card('Append latency'));
    } finally {
      clearInterval(load);
      await Promise.all(appends);
    }
  });

  it('lists a quarantined replica', async () => {
    const cluster = fixture.cluster();
    const client = cluster.client({ stream: 'fragile' });
    const { actorIds } = await client.createStream('fragile', { replicas: 1 });
    await client.produce({ namespace: '/only-copy' });
    const holder = cluster.node(actorIds[0] ?? 0);
    await holder.kill('SIGTERM');
    rmSync(join(cluster.dataDir, `node-${holder.actor}`, 'groups/2/hard-state'));
    await cluster.start();
    await using tab = await fixture.open();
    await tab.sees('1 corrupt replica quarantined');
    await tab.sees(/fragile[\s\S]*damaged-1[\s\S]*Waiting for a majority/, tab.card('Quarantined replicas'));
    await tab.checkAccessibility();
  });
});
