/** The fields of a node's activity from which rates are computed. */
export interface Counters {
  readonly actorId: number;
  readonly uptimeMs: number;
  readonly eventsIn: number;
  readonly eventsOut: number;
  readonly appendLatency: readonly { readonly maxUs: number | null; readonly count: number }[];
}

export interface Traffic {
  readonly appendedPerSecond: number;
  readonly readPerSecond: number;
  /** Null if nothing was appended. */
  readonly medianMs: number | null;
  readonly p99Ms: number | null;
}

/** The cluster's traffic between two samples. A node that restarted in between is ignored. */
export function trafficBetween(before: readonly Counters[], after: readonly Counters[]): Traffic {
  let appendedPerSecond = 0;
  let readPerSecond = 0;
  const buckets = new Map<number | null, number>();
  for (const node of after) {
    const old = before.find(({ actorId }) => actorId === node.actorId);
    if (!old || node.uptimeMs <= old.uptimeMs || node.eventsIn < old.eventsIn || node.eventsOut < old.eventsOut)
      continue;
    const seconds = (node.uptimeMs - old.uptimeMs) / 1000;
    appendedPerSecond += (node.eventsIn - old.eventsIn) / seconds;
    readPerSecond += (node.eventsOut - old.eventsOut) / seconds;
    for (const [index, { maxUs, count }] of node.appendLatency.entries())
      buckets.set(maxUs, (buckets.get(maxUs) ?? 0) + count - (old.appendLatency[index]?.count ?? 0));
  }
  return { appendedPerSecond, readPerSecond, medianMs: quantileMs(buckets, 0.5), p99Ms: quantileMs(buckets, 0.99) };
}

/** Interpolates within a bucket of a cumulative histogram. */
function quantileMs(buckets: ReadonlyMap<number | null, number>, quantile: number): number | null {
  const rank = quantile * (buckets.get(null) ?? 0);
  if (rank <= 0) return null;
  let minUs = 0;
  let below = 0;
  for (const [maxUs, count] of buckets) {
    if (maxUs === null) break;
    if (count >= rank) return (minUs + ((maxUs - minUs) * (rank - below)) / (count - below)) / 1000;
    [minUs, below] = [maxUs, count];
  }
  return minUs / 1000;
}
