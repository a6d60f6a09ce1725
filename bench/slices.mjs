// Compares two kinds of calls in short, alternating time slices, so that changes in the machine's speed affect both.
export const print = (row) => process.stdout.write(`${JSON.stringify(row)}\n`);

export function quantile(values, share) {
  return Number(values.toSorted((a, b) => a - b)[Math.floor(values.length * share)].toFixed(3));
}

/** Returns the calls per second and their median latency. */
async function slice(call, inFlight, ms) {
  const latencies = [];
  const startMs = performance.now();
  const worker = async () => {
    for (let sentMs = startMs; sentMs - startMs < ms; sentMs = performance.now()) {
      await call();
      latencies.push(performance.now() - sentMs);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, worker));
  return { perSecond: (1000 * latencies.length) / (performance.now() - startMs), p50Ms: quantile(latencies, 0.5) };
}

/** Returns the quartiles of the rate ratio (`other` / `base`), and of the difference in median latency. */
export async function alternate(base, other, { inFlight, rounds = 10, warmUpMs = 2000 }) {
  for (const call of [base, other]) await slice(call, inFlight, warmUpMs);
  const pairs = [];
  for (let round = 0; round < rounds; round++) {
    const pair = [];
    for (const at of round % 2 === 0 ? [0, 1] : [1, 0]) pair[at] = await slice([base, other][at], inFlight, 700);
    pairs.push(pair);
  }
  const quartiles = (of) => [0.25, 0.5, 0.75].map((share) => quantile(pairs.map(of), share));
  return {
    baseCallsPerSecond: Math.round(quartiles(([one]) => one.perSecond)[1]),
    rate: quartiles(([one, two]) => two.perSecond / one.perSecond),
    p50MoreMs: quartiles(([one, two]) => two.p50Ms - one.p50Ms),
  };
}
