import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { slug } from 'github-slugger';
import { parse, stringify } from 'yaml';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { CommandProcess, ROOT } from '../../support/processes/command-process.ts';
import { freePort } from '../../support/processes/free-ports.ts';
import { until } from '../../support/until.ts';
import { EXAMPLES, outputOf } from './programs.ts';

const read = (path) => parse(readFileSync(join(EXAMPLES, path), 'utf8'));
const { rules } = read('monitoring/alerts.yml').groups[0];
const dashboard = read('monitoring/dashboard.json');

test('every alert passes its rule test and links to a runbook section', async () => {
  await outputOf('promtool', 'test', 'rules', join(EXAMPLES, 'monitoring/alerts.test.yml'));
  const tested = read('monitoring/alerts.test.yml').tests.flatMap((each) =>
    each.alert_rule_test.map(({ alertname }) => alertname),
  );
  for (const { alert, annotations } of rules) {
    assert.ok(tested.includes(alert), alert);
    const [path, anchor] = annotations.runbook_url.split('#');
    const headings = readFileSync(join(ROOT, path), 'utf8').match(/(?<=^## ).*/gm);
    assert.ok(headings.map((heading) => slug(heading)).includes(anchor), alert);
  }
});

test('the Compose example mounts the rules and the dashboard where they are loaded', () => {
  const { prometheus, grafana } = read('docker-compose/compose.yaml').services;
  const mounts = [...prometheus.volumes, ...grafana.volumes].filter((each) => each.startsWith('.'));
  for (const mount of mounts) assert.ok(existsSync(join(EXAMPLES, 'docker-compose', mount.split(':')[0])), mount);
  const [ruleFile] = read('docker-compose/prometheus.yml').rule_files;
  assert.ok(mounts.includes(`../monitoring/alerts.yml:${join('/etc/prometheus', ruleFile)}:ro`));
  const { path } = read('docker-compose/grafana/dashboards.yml').providers[0].options;
  assert.ok(mounts.includes(`../monitoring/dashboard.json:${path}/flotilla.json:ro`));
});

test('the Compose example builds its image once and does not pull it', () => {
  const nodes = Object.values(
    parse(readFileSync(join(EXAMPLES, 'docker-compose/compose.yaml'), 'utf8'), { merge: true }).services,
  ).filter(({ image }) => image === 'flotilla');
  assert.deepEqual(
    nodes.map(({ build, pull_policy }) => [build, pull_policy]),
    [
      ['../..', 'never'],
      [undefined, 'never'],
      [undefined, 'never'],
    ],
  );
});

/** Scrapes the cluster every second. Returns a function that runs a query. */
async function startPrometheus(cluster) {
  const file = (name) => join(cluster.dataDir, '..', name);
  const targets = cluster.nodes.map(({ port }) => `127.0.0.1:${port + 1000}`);
  const quick = rules.map((rule) => (rule.for === '1m' ? { ...rule, for: '1s' } : rule));
  writeFileSync(file('alerts.yml'), stringify({ groups: [{ name: 'flotilla', rules: quick }] }));
  const global = { scrape_interval: '1s', evaluation_interval: '1s' };
  const scrape = [{ job_name: 'flotilla', static_configs: [{ targets }] }];
  writeFileSync(file('prometheus.yml'), stringify({ global, rule_files: ['alerts.yml'], scrape_configs: scrape }));
  const address = `127.0.0.1:${await freePort()}`;
  const prometheus = new CommandProcess('prometheus', [
    `--config.file=${file('prometheus.yml')}`,
    `--storage.tsdb.path=${file('tsdb')}`,
    `--web.listen-address=${address}`,
  ]);
  await until('Prometheus is ready', async () => {
    assert.equal(prometheus.exit, undefined, prometheus.stderr);
    return (await fetch(`http://${address}/-/ready`).catch(() => undefined))?.ok;
  });
  return async (query) => {
    const { data, error } = await (
      await fetch(`http://${address}/api/v1/query?${new URLSearchParams({ query })}`)
    ).json();
    assert.equal(error, undefined, query);
    return data.result;
  };
}

test(
  'in Prometheus, every dashboard query has data, and killing nodes fires the matching alerts',
  withReadyCluster({}, async (cluster) => {
    const query = await startPrometheus(cluster);
    const client = cluster.client();
    await client.group('mail').create();
    await client.projection('totals', { glob: '/**' }).rebuild();
    await client.createStream('jobs', { maxEvents: 1, maxBytes: 2 ** 30, keepUnfinished: true });
    const jobs = client.forStream('jobs');
    await jobs.group('ocr').create();
    for (const namespace of ['/a', '/b', '/c']) await jobs.produce({ namespace });
    const panels = dashboard.panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));
    const variables = dashboard.templating.list.flatMap((each) => /\((.*), \w+\)/.exec(each.query)?.[1] ?? []);
    const alerted = rules.flatMap(({ expr }) => expr.match(/\b(flotilla|process)_\w+(\{.*?\})?/g) ?? []);
    assert.ok(panels.length > 20 && variables.length === 2 && alerted.length > 20);
    const values = { $job: 'flotilla', $stream: '.*', $__rate_interval: '1m' };
    for (const expression of [...panels, ...variables, ...alerted])
      await until(`${expression} has data`, async () => {
        await client.produce({ namespace: '/mail' });
        const series = await query(expression.replace(/\$\w+/g, (name) => values[name]));
        return series.length > 0 && series.every(({ value }) => Number.isFinite(Number(value[1])));
      });

    const fires = (...expected) =>
      until(`exactly these alerts fire: ${expected}`, async () => {
        const alerts = await query('ALERTS{alertstate="firing"}');
        const found = alerts.map(({ metric }) => `${metric.alertname} ${metric.instance}`);
        return found.sort().join() === expected.sort().join();
      });
    const alert = (name, actor) => `Flotilla${name} 127.0.0.1:${cluster.node(actor).port + 1000}`;
    await fires();
    await cluster.node(3).kill();
    await fires(alert('NodeDown', 3));
    // A pod without an address has no `up` series.
    const [{ expr }] = dashboard.panels.find(({ title }) => title === 'Nodes down').targets;
    const withoutTarget = expr.replace('up{', `up{instance!~".*:${cluster.node(3).port + 1000}",`);
    await until(
      'the dashboard counts the node without its target',
      async () => (await query(withoutTarget.replaceAll('$job', 'flotilla')))[0]?.value[1] === '1',
    );
    await cluster.node(2).kill();
    await fires(alert('NodeDown', 3), alert('NodeDown', 2), alert('NoLeader', 1));
  }),
);
