import { FlotillaError, invalidArgument, LIMITS } from '../base/index.js';
import { proto } from '../wire/index.js';
import { checkOptions, checkText } from './arguments.js';
import { askInTurn, repeatable } from './connection/ask-in-turn.js';
import type { ClientContext } from './connection/attempts.js';
import { type CallOptions, signalOf } from './connection/signals.js';
import { type GroupInfo, infoOf as groupInfoOf } from './groups/group-info.js';
import { type GroupOptions, type GroupStart, settingsOf as groupSettingsOf, startOf } from './groups/group-options.js';

const WEBHOOK = proto.WebhookServiceDefinition;

/** Their positions, less one, are the protocol's numbers. */
const FORMATS = ['json', 'cloudevents'] as const;
const UNDELIVERABLE = ['park', 'pause'] as const;

/** What is absent has its default in a new webhook, and stays as it is in one that is there. */
export interface WebhookChanges extends Omit<GroupOptions, 'start' | 'ackTimeoutMs' | keyof Members> {
  /** http or https. */
  readonly url?: string | undefined;
  /** `json` (default): the form that events have over HTTP; `cloudevents`: CloudEvents 1.0. */
  readonly format?: (typeof FORMATS)[number] | undefined;
  /** An attempt may take so long. Default: 10 s. */
  readonly timeoutMs?: number | undefined;
  /** What becomes of an event after the last attempt: it is parked (default), or the webhook pauses and keeps it. */
  readonly onUndeliverable?: (typeof UNDELIVERABLE)[number] | undefined;
  /** Redirects that are followed. Default: none. */
  readonly maxRedirects?: number | undefined;
  /** So many requests a minute at most, evenly spaced. Default: 0, which is no limit. */
  readonly maxPerMinute?: number | undefined;
}

type Members = Pick<GroupOptions, 'maxInFlight' | 'maxInFlightPerMember'>;

export interface WebhookOptions extends WebhookChanges {
  readonly url: string;
  /** Default: `beginning`. */
  readonly start?: GroupStart | undefined;
  /** `whsec_` and the Base64 of 24 to 64 random bytes. Default: the stream's leader makes one. */
  readonly secret?: string | undefined;
}

export interface WebhookInfo extends Omit<GroupInfo, 'ackTimeoutMs' | 'members' | 'generation' | keyof Members> {
  readonly url: string;
  readonly format: (typeof FORMATS)[number];
  readonly timeoutMs: number;
  readonly onUndeliverable: (typeof UNDELIVERABLE)[number];
  readonly maxRedirects: number;
  readonly maxPerMinute: number;
  /** Why nothing is sent; empty: it is. */
  readonly pausedFor: string;
}

/** One request, and what came of it. */
export interface WebhookAttempt {
  readonly eventId: string;
  /** 1 for the first. */
  readonly attempt: number;
  readonly at: Date;
  readonly tookMs: number;
  /** Of HTTP; 0 where there was no answer. */
  readonly status: number;
  /** What went wrong beside that. */
  readonly error: string;
  /** The first KiB of the answer. */
  readonly answer: string;
}

export interface SecretOptions {
  /** As in {@link WebhookOptions}. */
  readonly secret?: string | undefined;
  /** Requests are signed with the secrets before it for so long, too. Default: a day. */
  readonly overlapMs?: number | undefined;
}

/** Sends the events of a stream to a URL. `client.group(name)` resets it and deals with what it has parked. */
export class Webhook {
  readonly name: string;
  private readonly context: ClientContext;

  /** @internal Made by FlotillaClient. */
  constructor(context: ClientContext, name: string) {
    checkText(name, 'name');
    this.context = context;
    this.name = name;
  }

  /**
   * Resolves with the webhook and its secret, which nobody can be told again. Rejects with ALREADY_EXISTS where there
   * is a webhook, or a consumer group, of that name.
   */
  async create(options: WebhookOptions, call: CallOptions = {}): Promise<WebhookInfo & { readonly secret: string }> {
    const settings = settingsOf(options);
    const { secret = '', start } = options;
    checkText(secret, 'secret');
    const request = { ...this.named(), settings, start: startOf(start, this.context.incarnation.first), secret };
    const answer = await askInTurn(this.context, WEBHOOK, 'createWebhook', request, { signal: signalOf(call) });
    return { ...infoOf(answer), secret: answer.secret };
  }

  async info(options: CallOptions = {}): Promise<WebhookInfo> {
    const asking = { isRead: true, signal: signalOf(options) };
    return infoOf(await askInTurn(this.context, WEBHOOK, 'getWebhook', this.named(), asking));
  }

  /** Changes settings; what is absent stays as it is. */
  async set(changes: WebhookChanges, options: CallOptions = {}): Promise<WebhookInfo> {
    const request = { ...this.named(), settings: settingsOf(changes) };
    return infoOf(await askInTurn(this.context, WEBHOOK, 'setWebhook', request, repeatable(options)));
  }

  /** Sends nothing from then on; what is under way comes to its end. */
  async pause(options: CallOptions = {}): Promise<WebhookInfo> {
    return infoOf(await askInTurn(this.context, WEBHOOK, 'pauseWebhook', this.named(), repeatable(options)));
  }

  /** Goes on with the event that it paused with, which has all its attempts again. */
  async resume(options: CallOptions = {}): Promise<WebhookInfo> {
    return infoOf(await askInTurn(this.context, WEBHOOK, 'resumeWebhook', this.named(), repeatable(options)));
  }

  async delete(options: CallOptions = {}): Promise<void> {
    await askInTurn(this.context, WEBHOOK, 'deleteWebhook', this.named(), { signal: signalOf(options) });
  }

  /** Resolves with the new secret, which nobody can be told again. */
  async rotateSecret(
    { secret = '', overlapMs = LIMITS.secretOverlapMs }: SecretOptions = {},
    call: CallOptions = {},
  ): Promise<string> {
    const request = { ...this.named(), secret, overlapMs };
    return (await askInTurn(this.context, WEBHOOK, 'rotateWebhookSecret', request, { signal: signalOf(call) })).secret;
  }

  /** Sends an event that is none of the stream, once, also where the webhook is paused. */
  async test(options: CallOptions = {}): Promise<WebhookAttempt> {
    const asking = { signal: signalOf(options) };
    const { attempt } = await askInTurn(this.context, WEBHOOK, 'testWebhook', this.named(), asking);
    if (attempt === undefined) throw incomplete();
    return attemptFrom(attempt);
  }

  /** The newest first: the last 1,000, or `limit`. */
  async attempts({ limit = 0, ...options }: CallOptions & { readonly limit?: number } = {}): Promise<WebhookAttempt[]> {
    const asking = { isRead: true, signal: signalOf(options) };
    const request = { ...this.named(), limit };
    const { attempts } = await askInTurn(this.context, WEBHOOK, 'listWebhookAttempts', request, asking);
    return attempts.map(attemptFrom);
  }

  private named(): { readonly stream: string; readonly name: string } {
    return { stream: this.context.stream, name: this.name };
  }
}

export async function webhooksOf(context: ClientContext, options: CallOptions): Promise<WebhookInfo[]> {
  const asking = { isRead: true, signal: signalOf(options) };
  const { webhooks } = await askInTurn(context, WEBHOOK, 'listWebhooks', { stream: context.stream }, asking);
  return webhooks.map((webhook) => infoOf({ webhook }));
}

function settingsOf(options: WebhookChanges): proto.WebhookSettings {
  checkOptions(options, { url: 'string' });
  const { url = '', timeoutMs = 0, maxRedirects = 0, maxPerMinute = 0 } = options;
  const { filter, order, maxDeliveries, backoffMs, backoffMaxMs } = groupSettingsOf(options);
  return {
    // 0 stands for what is not said.
    maxRedirects: options.maxRedirects === 0 ? -1 : maxRedirects,
    maxPerMinute: options.maxPerMinute === 0 ? -1 : maxPerMinute,
    ...{ url, timeoutMs, filter, order, maxDeliveries, backoffMs, backoffMaxMs },
    format: numberOf('format', options.format, FORMATS),
    onUndeliverable: numberOf('onUndeliverable', options.onUndeliverable, UNDELIVERABLE),
  };
}

function numberOf<Word extends string>(name: string, word: Word | undefined, words: readonly Word[]): number {
  if (word === undefined || words.includes(word)) return word === undefined ? 0 : words.indexOf(word) + 1;
  throw invalidArgument(`${name}: ${String(word)} is not known; use ${words.join(' or ')}`);
}

function infoOf({ webhook }: proto.GetWebhookResponse): WebhookInfo {
  if (webhook?.settings === undefined) throw incomplete();
  const { pausedFor, settings, group } = webhook;
  const { ackTimeoutMs, members, generation, maxInFlight, maxInFlightPerMember, ...info } = groupInfoOf({ group });
  return {
    ...info,
    url: settings.url,
    format: FORMATS[settings.format - 1] ?? 'json',
    timeoutMs: settings.timeoutMs,
    onUndeliverable: UNDELIVERABLE[settings.onUndeliverable - 1] ?? 'park',
    maxRedirects: Math.max(0, settings.maxRedirects),
    maxPerMinute: Math.max(0, settings.maxPerMinute),
    pausedFor,
  };
}

function attemptFrom({ atMs, ...attempt }: proto.WebhookAttempt): WebhookAttempt {
  return { ...attempt, at: new Date(atMs) };
}

function incomplete(): FlotillaError {
  return new FlotillaError('INTERNAL', 'the node responded without a webhook or its settings');
}
