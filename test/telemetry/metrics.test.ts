import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { metricDefinitions } from '../../scripts/generate/metric-docs.ts';
import { ERRORS } from '../../src/base/index.ts';
import { EventLoopMonitor } from '../../src/telemetry/event-loop-delay.ts';
import { createMetrics, type Metrics, RAFT_ROLES } from '../../src/telemetry/index.ts';
import { mockedTime } from '../support/fakes/mocked-time.ts';

interface Family {
  readonly name: string;
  readonly type: string;
  readonly help: string;
}

async function text(metrics: Metrics): Promise<string> {
  const { body } = await metrics.exposition();
  return body;
}

/** Parses the metric families from a Prometheus exposition, as a scraper would. */
function familiesOf(body: string): Family[] {
  const lines = body.split('\n');
  return lines.flatMap((line) => {
    const [, name = '', type = ''] = /^# TYPE (\S+) (\S+)$/.exec(line) ?? [];
    if (name === '') return [];
    const help = lines.find((other) => other.startsWith(`# HELP ${name} `))?.slice(`# HELP ${name} `.length) ?? '';
    return [{ name, type, help }];
  });
}

async function withMetrics(body: (metrics: Metrics) => Promise<void>): Promise<void> {
  const metrics = createMetrics();
  try {
    await body(metrics);
  } finally {
    metrics.close();
  }
}

describe('metrics', () => {
  it('every metric has help text, a known prefix, base units and the suffix for its type', () =>
    withMetrics(async (metrics) => {
      const families = familiesOf(await text(metrics));
      assert.ok(families.length > 40);
      for (const { name, type, help } of families) {
        assert.match(name, /^(flotilla|process|nodejs)_[a-z0-9_]+$/);
        assert.ok(help.length > 10 || !name.startsWith('flotilla_'), `${name} needs help text`);
        assert.equal(name.endsWith('_total'), type === 'counter', `${name} is a ${type}`);
        assert.doesNotMatch(name, /milli|micro|nano|_(ms|us|ns|kb|mb|kib|mib|minutes|hours|percent)(_|$)/, name);
        assert.doesNotMatch(name, /_(counter|gauge|histogram|summary|count|sum|bucket)(_|$)/, name);
        if (/duration|delay|latency/.test(name)) assert.match(name, /_seconds/);
      }
    }));

  it('labels are limited to enumerations, peers, streams, consumer groups and projections', () => {
    const labels = new Set(metricDefinitions().flatMap(({ labelNames }) => labelNames));
    assert.deepEqual([...labels].sort(), [
      'action',
      'budget',
      'code',
      'group',
      'peer',
      'projection',
      'role',
      'state',
      'stream',
      'task',
      'type',
    ]);
  });

  it('counters with enumerated labels start at 0, so that the first increase is visible', () =>
    withMetrics(async (metrics) => {
      const body = await text(metrics);
      for (const code of Object.keys(ERRORS))
        assert.ok(body.includes(`flotilla_refusals_total{code="${code}"} 0`), code);
      assert.ok(body.includes('flotilla_peer_messages_sent_total{type="read-index-response"} 0'));
    }));

  it('counters, histograms and gauges export the recorded values', () =>
    withMetrics(async (metrics) => {
      metrics.eventsIn.inc(5);
      metrics.eventsIn.inc();
      metrics.refusals.inc({ code: 'NO_LEADER' });
      metrics.messagesSent.inc({ type: 'append' }, 3);
      metrics.appendSeconds.observe(0.003);
      metrics.produceStreams.inc();
      metrics.produceStreams.inc();
      metrics.produceStreams.dec();
      const body = await text(metrics);
      for (const line of [
        'flotilla_events_in_total 6',
        'flotilla_refusals_total{code="NO_LEADER"} 1',
        'flotilla_peer_messages_sent_total{type="append"} 3',
        'flotilla_append_duration_seconds_bucket{le="0.0025"} 0',
        'flotilla_append_duration_seconds_bucket{le="0.005"} 1',
        'flotilla_append_duration_seconds_count 1',
        'flotilla_produce_streams 1',
      ]) {
        assert.ok(body.includes(`${line}\n`), line);
      }
    }));

  it('streams are counted by role, and every role has a series from the start', () =>
    withMetrics(async (metrics) => {
      metrics.streams.set('leader', 3);
      const lines = (await text(metrics)).split('\n').filter((line) => line.startsWith('flotilla_streams{'));
      assert.deepEqual(
        lines,
        RAFT_ROLES.map((role) => `flotilla_streams{role="${role}"} ${role === 'leader' ? 3 : 0}`),
      );
    }));

  it('resetting a gauge removes its per-peer series', () =>
    withMetrics(async (metrics) => {
      metrics.replicationLag.set({ stream: 'a', peer: 2 }, 7);
      assert.match(await text(metrics), /replication_lag_entries\{stream="a",peer="2"\} 7/);
      metrics.replicationLag.reset();
      assert.doesNotMatch(await text(metrics), /peer="2"/);
    }));

  it('onCollect callbacks run on each scrape, before the values are read', () =>
    withMetrics(async (metrics) => {
      let term = 0;
      metrics.onCollect(() => metrics.raftGroups.set(++term));
      await text(metrics);
      assert.match(await text(metrics), /^flotilla_raft_groups 2$/m);
    }));

  it('two nodes in one process have separate metrics', () =>
    withMetrics((one) =>
      withMetrics(async (other) => {
        one.eventsIn.inc(5);
        assert.match(await text(other), /^flotilla_events_in_total 0$/m);
      }),
    ));
});

describe('event-loop delay', () => {
  it('reports a stall and excludes the sampling interval from the delay', async (context) => {
    const pass = mockedTime(context);
    const monitor = new EventLoopMonitor();
    try {
      // Collect idle samples first, so that the stall does not affect the median.
      for (let step = 0; step < 50; step++) await pass(100);
      await pass(1200);
      // The next sample was due 100 to 500 ms into the stall.
      const read = monitor.read();
      assert.ok(read.maxSeconds > 0.69 && read.maxSeconds < 1.11, `max ${read.maxSeconds}`);
      assert.ok(read.p50Seconds < 0.001, `p50 ${read.p50Seconds}`);
    } finally {
      monitor.close();
    }
  });
});

it('every scrape includes each earlier update exactly once', () =>
  withMetrics(async (metrics) => {
    for (const total of [300, 600]) {
      for (let count = 0; count < 300; count++) metrics.persistSeconds.observe(1);
      metrics.eventsIn.inc(299);
      metrics.eventsIn.inc();
      assert.ok((await text(metrics)).includes(`\nflotilla_persist_duration_seconds_sum ${total}\n`));
      assert.equal((await metrics.eventsIn.get()).values[0]?.value, total);
    }
  }));
