import { LIMITS } from '../base/index.js';
import type { Stream } from '../stream/index.js';
import type { Metrics } from '../telemetry/index.js';

/** Refreshes the metrics of the consumer groups of the streams that this node leads. */
export async function mirrorConsumerGroups(
  streams: ReadonlyMap<string, Stream>,
  { consumerGroups: metrics }: Metrics,
): Promise<void> {
  const led = [...streams].filter(([, { group }]) => group.role === 'leader');
  const counting = led.flatMap(([stream, { state, consumers }]) =>
    state.groups.all().map(async (group) => ({
      labels: { stream, group: group.name },
      redelivered: group.redelivered,
      end: state.nextCounter - 1,
      figures: await consumers.count(group, LIMITS.backlogScrapeMs),
    })),
  );
  const groups = await Promise.all(counting);
  // Resetting after the wait keeps concurrent scrapes from adding to the same counters.
  for (const metric of Object.values(metrics)) metric.reset();
  for (const { labels, redelivered, end, figures } of groups) {
    metrics.lag.set(labels, figures.lag);
    metrics.backlog.set(labels, figures.backlog);
    metrics.backlogAge.set(labels, figures.backlogAgeMs / 1000);
    metrics.uncounted.set(labels, Math.max(0, end - figures.backlogCountedThrough));
    metrics.inFlight.set(labels, figures.inFlight);
    metrics.parked.set(labels, figures.parked);
    metrics.redelivered.inc(labels, redelivered);
    metrics.skipped.inc(labels, figures.skipped);
  }
}
