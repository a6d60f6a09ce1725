import { randomInt, randomUUID } from 'node:crypto';
import { messageOf } from '../../../src/base/index.ts';
import type { Event, FlotillaClient } from '../../../src/client/index.ts';
import { median, quantile } from '../../harness/figures.ts';
import { MAIL_GROUP, orderNamespace, REVENUE_PROJECTION, Shop } from '../shop.ts';
import type { Deployment } from './deployment.ts';

const SLOW_MS = 3000;
/** How long the projection and the worker may take to catch up after the last command. */
const CATCH_UP_MS = 60_000;
/** A command appends one event for the worker, and one for the projection. */
const KINDS = ['placed', 'paid'];

const keyOf = (event: Event): string => String(event.metadata.get('request'));

/** Runs keyed commands on old aggregates at a fixed rate, with the shop's projection and worker. */
export class Application implements AsyncDisposable {
  private readonly deployment: Deployment;
  private readonly client: FlotillaClient;
  private readonly startAfter: string | undefined;
  private readonly timer: NodeJS.Timeout;
  private readonly calls: Promise<void>[] = [];
  private readonly latenciesMs: number[] = [];
  private readonly errors: Record<string, number> = {};
  private readonly acknowledged: string[] = [];
  private readonly rejected: string[] = [];
  private readonly projected = new Set<string>();
  private readonly worked = new Set<string>();
  private readonly problems: string[] = [];

  static async start(deployment: Deployment, perSecond: number): Promise<Application> {
    await using reader = await deployment.connect();
    const { lastId } = await reader.stream();
    return new Application(deployment, await deployment.connect(), lastId ?? undefined, perSecond);
  }

  private constructor(
    deployment: Deployment,
    client: FlotillaClient,
    startAfter: string | undefined,
    perSecond: number,
  ) {
    this.deployment = deployment;
    this.client = client;
    this.startAfter = startAfter;
    const projection = client.projection(REVENUE_PROJECTION.name).run((events) => {
      for (const event of events) this.projected.add(keyOf(event));
    });
    const onFailure = (error: unknown): void => deployment.note(`a delivery failed: ${messageOf(error)}`);
    const worker = client.group(MAIL_GROUP.name).run(({ event }) => void this.worked.add(keyOf(event)), { onFailure });
    for (const [name, run] of Object.entries({ projection, worker }))
      run.catch((error: unknown) => this.problems.push(`the ${name} stopped: ${messageOf(error)}`));
    this.timer = setInterval(() => this.calls.push(this.command()), 1000 / perSecond);
  }

  /** Sends an additional command. Never rejects. */
  async probe(client = this.client): Promise<void> {
    this.calls.push(this.command(client));
    await this.calls.at(-1);
  }

  /** Sends a command through one node, as a load balancer would once that node is ready. */
  async probeThrough(actor: number): Promise<void> {
    await using client = await this.deployment.connect({ hosts: this.deployment.hostOf(actor), discover: false });
    await this.probe(client);
  }

  /** Stops the commands, and returns their figures once all have ended. */
  async finish(): Promise<{ readonly failed: number } & Record<string, unknown>> {
    const { calls, acknowledged, errors, latenciesMs } = this;
    clearInterval(this.timer);
    await Promise.all(calls);
    const p50Ms = median(latenciesMs);
    const p99Ms = quantile(latenciesMs, 0.99);
    const worstMs = quantile(latenciesMs, 1);
    return { sent: calls.length, failed: calls.length - acknowledged.length, errors, p50Ms, p99Ms, worstMs };
  }

  /** Compares the outcomes with the events on each running node, and with those that the consumers have handled. */
  async check(): Promise<string[]> {
    const { deployment, acknowledged, rejected, projected, worked, problems, startAfter } = this;
    const report = (keys: readonly string[], what: string): void => {
      if (keys.length > 0) problems.push(`${keys.length} commands ${what}, such as ${keys[0]}`);
    };
    const missingIn = (seen: { has(key: string): boolean }): string[] => acknowledged.filter((key) => !seen.has(key));
    const endMs = performance.now() + CATCH_UP_MS;
    await deployment.until(
      'the consumers have caught up',
      () => missingIn(projected).length + missingIn(worked).length === 0 || performance.now() > endMs,
    );
    report(missingIn(projected), 'did not reach the projection');
    report(missingIn(worked), 'did not reach the worker');
    for (const actor of deployment.running) {
      await using client = await deployment.connect({ hosts: deployment.hostOf(actor), discover: false });
      const stored = new Map<string, number>();
      for await (const event of client.read({ startAfter, consistency: 'confirmed', signal: deployment.signal }))
        stored.set(keyOf(event), (stored.get(keyOf(event)) ?? 0) + 1);
      const repeated = [...stored.keys()].filter((key) => stored.get(key) !== KINDS.length);
      const unexpected = rejected.filter((key) => stored.has(key));
      report(missingIn(stored), `are missing on node ${actor}`);
      report(repeated, `are not stored exactly once on node ${actor}`);
      report(unexpected, `were rejected, but are stored on node ${actor}`);
    }
    return [...problems];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.timer);
    await this.client.close();
  }

  /** Every second command loads a customer by tag instead of an order by namespace. */
  private async command(client = this.client): Promise<void> {
    const shop = new Shop(this.deployment.state.commands);
    const { tags, data } = shop.command(randomInt(shop.commands)).event;
    const order = orderNamespace(randomInt(shop.orders));
    const request = randomUUID();
    const sentMs = performance.now();
    const scope = this.calls.length % 2 === 0 ? order : { tags: tags.slice(0, 1) };
    const metadata = { request };
    const events = KINDS.map((kind) => ({
      namespace: `${order}/${kind}`,
      type: `orders.${kind}`,
      tags,
      metadata,
      data,
    }));
    try {
      await client.aggregate(scope, 0, (count) => count + 1).change(() => events, { idempotencyKey: request });
      this.acknowledged.push(request);
    } catch (error) {
      // The error's class belongs to the measured checkout.
      const { code = 'none', uncertain } = error as { code?: string; uncertain?: boolean };
      this.errors[code] = (this.errors[code] ?? 0) + 1;
      if (uncertain === false) this.rejected.push(request);
      this.deployment.note(`a command failed with ${code}: ${messageOf(error)}`);
    }
    const latencyMs = performance.now() - sentMs;
    this.latenciesMs.push(latencyMs);
    if (latencyMs > SLOW_MS) this.deployment.note(`a command took ${Math.round(latencyMs)} ms`);
  }
}
