import { FlotillaError, LIMITS, toFlotillaError } from '../../base/index.js';
import { tooManyReads } from './session/call-backlog.js';
import { onAbort, STOPPED } from './signals.js';

type Signals = readonly (AbortSignal | undefined)[];

interface Slots {
  taken: number;
  /** Oldest first. Each removes itself when it is called. */
  readonly waiting: Set<(failure?: FlotillaError) => void>;
}

/**
 * Limits the unanswered reads of each event stream on a node without sessions. If thousands were sent at once, they
 * would all time out and be sent again.
 */
export class PlainReads {
  private readonly streams = new Map<string, Slots>();

  /** Runs `begin`, which sends a read and awaits its first response, once a slot is free. */
  async run<Result>(stream: string, signals: Signals, begin: () => Promise<Result>): Promise<Result> {
    const slots = this.streams.get(stream) ?? { taken: 0, waiting: new Set() };
    this.streams.set(stream, slots);
    if (slots.taken < LIMITS.plainUnansweredReads) slots.taken++;
    else await nextSlot(slots, signals);
    try {
      return await begin();
    } catch (error) {
      const failure = toFlotillaError(error);
      // The waiting reads move to another node together, instead of timing out in waves.
      if (failure.uncertain || failure.code === 'UNREACHABLE') for (const wake of slots.waiting) wake(failure);
      throw error;
    } finally {
      const [wake] = slots.waiting;
      if (wake !== undefined) wake();
      else if (--slots.taken === 0) this.streams.delete(stream);
    }
  }
}

async function nextSlot({ waiting }: Slots, signals: Signals): Promise<void> {
  if (waiting.size >= LIMITS.sessionBacklogCalls) throw tooManyReads();
  let release = (): void => undefined;
  const failure = await new Promise<FlotillaError | undefined>((resolve) => {
    const wake = (why?: FlotillaError): void => {
      waiting.delete(wake);
      resolve(why);
    };
    waiting.add(wake);
    release = onAbort(signals, () => wake(new FlotillaError('CANCELLED', STOPPED)));
  });
  release();
  if (failure !== undefined) throw failure;
}
