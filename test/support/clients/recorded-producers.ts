import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { ERRORS, FlotillaError } from '../../../src/base/index.ts';
import type { EventInput, Receipt } from '../../../src/client/index.ts';
import type { DumpedEvent } from '../processes/cluster-node.ts';
import { IS_SOAK } from '../scale.ts';
import { until } from '../until.ts';
import { counterOf, Ledger } from './ledger.ts';

/** Tests inject a fault right after `progress`; paced producers keep writes in flight for this long. */
const FULL_SPEED_MS = 300;
const PACE_MS = 25;

/** Continuously produces events with unique data and records each outcome. */
export class RecordedProducers extends Ledger {
  private readonly produce: (event: EventInput) => Promise<Receipt>;
  private readonly workers: Promise<void>[];
  private highestCounter = 0;
  private sent = 0;
  private stopping = false;
  private fullSpeedUntilMs = 0;

  /**
   * Each worker awaits a receipt before it sends its next event. With `isPaced`, workers slow down while the test waits
   * for something other than their progress, which leaves the CPU to starting nodes. Soak runs are never paced.
   */
  constructor(
    produce: (event: EventInput) => Promise<Receipt>,
    options: { readonly workers: number; readonly name?: string; readonly isPaced?: boolean },
  ) {
    super(options.name ?? 'event');
    this.produce = produce;
    this.workers = Array.from({ length: options.workers }, () => this.work(options.isPaced === true && !IS_SOAK));
    // stop() rethrows worker errors. Until then, they must not count as unhandled rejections.
    for (const worker of this.workers) worker.catch(() => undefined);
  }

  /** Waits until `events` more events have been acknowledged. */
  async progress(events: number): Promise<void> {
    const goal = this.acknowledged.size + events;
    const isReached = (): boolean => {
      this.fullSpeedUntilMs = performance.now() + FULL_SPEED_MS;
      return this.acknowledged.size >= goal;
    };
    await until(`${events} more events are acknowledged`, isReached, {
      state: () =>
        `${this.acknowledged.size}/${goal} acknowledged, ${this.refused.size} rejected, ${this.unknown.size} unknown`,
    });
  }

  /** Stops producing and waits for the outcomes of in-flight events. */
  async stop(): Promise<void> {
    this.stopping = true;
    await Promise.all(this.workers);
  }

  /** Checks a node's complete event dump for gaps and against the recorded outcomes. */
  verify(dump: readonly DumpedEvent[]): void {
    for (const [position, { id }] of dump.entries())
      assert.equal(counterOf(id), position + 1, `the counters have no gap: ${id} is event ${position + 1}`);
    this.verifyOwn(dump);
  }

  /** Checks only these producers' events against the recorded outcomes, and ignores all others. */
  verifyOwn(events: readonly DumpedEvent[]): void {
    this.verifyOutcomes(events.filter(({ namespace }) => namespace === `/${this.name}`));
  }

  private async work(isPaced: boolean): Promise<void> {
    while (!this.stopping) {
      if (isPaced && performance.now() > this.fullSpeedUntilMs) await sleep(PACE_MS);
      const data = `${this.name}-${this.sent++}`;
      const before = this.highestCounter;
      try {
        const receipt = await this.produce({ namespace: `/${this.name}`, data });
        const counter = counterOf(receipt.id);
        // Check real-time order: every event acknowledged before this one was sent must have a smaller id.
        assert.ok(counter > before, `${receipt.id} was sent after counter ${before} was acknowledged`);
        this.highestCounter = Math.max(this.highestCounter, counter);
        this.acknowledged.set(data, receipt.id);
      } catch (error) {
        if (!(error instanceof FlotillaError)) throw error;
        const { retryable, exit } = ERRORS[error.code];
        // Faults cause only temporary rejections and unknown outcomes.
        if (!retryable && exit !== 4) throw error;
        this.recordFailure(data, error);
      }
    }
  }
}
