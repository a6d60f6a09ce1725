interface Usage {
  running: number;
  /** The length of this queue is limited by the number of events that a webhook has in flight. */
  readonly waiting: (() => void)[];
}

/**
 * Limits the concurrent requests of a node's webhooks. Each webhook can always send one request, so unresponsive
 * targets of other webhooks cannot starve it. Further requests share the slots, and a free slot goes to the webhook
 * with the fewest requests in flight.
 */
export class RequestSlots {
  private readonly usages = new Map<unknown, Usage>();
  private free: number;

  constructor(slots: number) {
    this.free = slots;
  }

  async run<Result>(webhook: unknown, send: () => Promise<Result>): Promise<Result> {
    const usage = this.usages.getOrInsert(webhook, { running: 0, waiting: [] });
    if (usage.running === 0 || this.free > 0) this.take(usage);
    else await new Promise<void>((resolve) => usage.waiting.push(resolve));
    try {
      return await send();
    } finally {
      this.free++;
      if (--usage.running === 0 && usage.waiting.length === 0) this.usages.delete(webhook);
      this.admit();
    }
  }

  private take(usage: Usage): void {
    usage.running++;
    this.free--;
  }

  private admit(): void {
    let next: Usage | undefined;
    for (const usage of this.usages.values())
      if (usage.waiting.length > 0 && (next === undefined || usage.running < next.running)) next = usage;
    if (next === undefined || (next.running > 0 && this.free <= 0)) return;
    this.take(next);
    next.waiting.shift()?.();
  }
}
