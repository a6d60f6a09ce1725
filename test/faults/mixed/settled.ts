/** How long the cluster may take to recover from a fault. */
export const SETTLE_MS = 120_000;

/** Longer than every timeout of the workload's clients. */
const HANG_MS = SETTLE_MS + 30_000;

/** Returns the result of a client call, or rejects if the call neither resolves nor rejects. */
export async function settled<Result>(what: string, call: Promise<Result>): Promise<Result> {
  let timer: NodeJS.Timeout | undefined;
  const hang = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`${what} has not settled within ${HANG_MS} ms`)), HANG_MS).unref();
  });
  return await Promise.race([call, hang]).finally(() => clearTimeout(timer));
}
