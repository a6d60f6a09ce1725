import { setTimeout as sleep } from 'node:timers/promises';
import type { Random } from '../../src/base/index.ts';
import type { Outsider } from '../support/faults/outsider.ts';

/** The context of one attack on one node. Aborting `signal` closes everything that the attack opened. */
export interface Attack {
  readonly port: number;
  readonly httpPort: number;
  /** The index of the target node. */
  readonly place: number;
  readonly outsider: Outsider;
  readonly random: Random;
  readonly signal: AbortSignal;
}

/** Keeps the connections open for `ms`, or until the attack ends. */
export async function hold({ signal }: Attack, ms: number): Promise<void> {
  // The sleep rejects if the signal aborts.
  await sleep(ms, undefined, { signal }).catch(() => undefined);
}
