import { FlotillaError, LIMITS, type Random } from '../../base/index.js';
import { pauseOf, type Webhook, type WebhookAttempt, type WebhookGroup } from '../../machine/stream/index.js';
import type { Clock } from '../../raft-group/index.js';
import { cloudEventSource, type EventJson } from '../../wire/index.js';
import type { WebhookTransport } from '../ports.js';
import type { StreamGroup } from '../stream-group.js';
import type { Consumers } from './consumers.js';
import { attemptTo, WebhookMember } from './webhook-member.js';

export interface WebhooksOptions {
  readonly group: StreamGroup;
  readonly clock: Clock;
  readonly random: Random;
  /** Absent: nothing is sent from here. */
  readonly webhooks?: WebhookTransport;
}

/** The webhooks of a stream, which run on its leader: each is the one member of the consumer group of its name. */
export class Webhooks {
  private readonly options: WebhooksOptions;
  private readonly consumers: Pick<Consumers, 'join'>;
  private readonly running = new Set<string>();
  private isStopped = false;

  constructor(options: WebhooksOptions, consumers: Pick<Consumers, 'join'>) {
    this.options = options;
    this.consumers = consumers;
  }

  /** Called often: begins what is to run here and does not yet. It ends with its group, when that is changed, too. */
  notice(): void {
    const { group, webhooks } = this.options;
    if (webhooks === undefined || group.role !== 'leader' || this.isStopped) return;
    for (const state of group.state.machine.groups.webhooks())
      if (pauseOf(state.webhook, group.incarnation) === '' && !this.running.has(state.name))
        void this.run(state, webhooks);
  }

  /** What runs ends with its group. */
  stop(): void {
    this.isStopped = true;
  }

  /** Sends an event that is none of the stream; nothing is written down. */
  async try(webhook: Webhook, event: EventJson): Promise<WebhookAttempt> {
    const { webhooks: transport, clock } = this.options;
    if (transport === undefined) throw new FlotillaError('NOT_READY', 'webhook delivery is disabled on this node');
    const request = { webhook, event, source: this.source };
    return (await attemptTo({ transport, clock }, request, 1, new AbortController().signal)).attempt;
  }

  private get source(): string {
    return cloudEventSource(this.options.group.incarnation);
  }

  /** Never rejects. */
  private async run(group: WebhookGroup, transport: WebhookTransport): Promise<void> {
    const { name, webhook, settings } = group;
    this.running.add(name);
    const isCurrent = (): boolean => {
      const now = this.options.group.state.machine.groups.get(name);
      return now?.webhook === webhook && now.settings === settings;
    };
    try {
      await new WebhookMember({ ...this.options, group, transport, source: this.source }).run(
        this.consumers,
        isCurrent,
      );
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
    }
    this.options.clock.after(LIMITS.webhookRetryMs, () => {
      this.running.delete(name);
      this.notice();
    });
  }
}
