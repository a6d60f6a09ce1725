import { setTimeout as sleep } from 'node:timers/promises';
import type { Random } from '../../src/base/index.js';
import type { Outsider } from '../../test/support/faults/outsider.js';

/** One attack on one node. Everything that it opens ends with its signal. */
export interface Attack {
  readonly port: number;
  readonly httpPort: number;
  /** Which of the nodes it is. */
  readonly place: number;
  readonly outsider: Outsider;
  readonly random: Random;
  readonly signal: AbortSignal;
}

/** Keeps what was opened for so long, or until the attack is over. */
export async function hold({ signal }: Attack, ms: number): Promise<void> {
  // It ends early with the signal.
  await sleep(ms, undefined, { signal }).catch(() => undefined);
}
