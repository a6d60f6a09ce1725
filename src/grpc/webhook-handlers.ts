import { GROUP_ORDERS, invalidArgument, mapSettings, pageOf, SHARED_SETTING_NAMES } from '../base/index.ts';
import {
  enumValue,
  filterToProto,
  orderRulesFromProto,
  orderRulesToProto,
  proto,
  queuesFromProto,
  queuesToProto,
} from '../codecs/index.ts';
import type { Handlers } from '../grpc-transport/index.ts';
import type { WebhookInfo, WebhookSettings, WebhookUseCases, WebhookWithSecret } from '../service/index.ts';
import { UNDELIVERABLE, WEBHOOK_FORMATS, type WebhookAttempt } from '../state-machines/stream/index.ts';
import { groupToProto, startFromProto } from './group-handlers.ts';

/** Implements proto/flotilla/v1/webhook_service.proto. */
export function webhookHandlers(webhooks: WebhookUseCases): Handlers<typeof proto.WebhookServiceDefinition> {
  return {
    createWebhook: async ({ settings: given, start, sendBacklog, ...request }, call) => {
      const settings = settingsFromProto(given);
      const webhook = {
        ...request,
        settings: { ...settings, uniqueIds: settings.uniqueIds ?? true },
        start: startFromProto(start),
        refuseBacklog: !sendBacklog && start?.start === undefined,
      };
      return withSecret(await webhooks.create(call.caller, webhook));
    },
    getWebhook: async (request, { caller }) => ({ webhook: webhookToProto(await webhooks.show(caller, request)) }),
    listWebhooks: async (request, { caller }) => {
      const { items, next } = pageOf(await webhooks.list(caller, request), request);
      return { webhooks: items.map(webhookToProto), next };
    },
    setWebhook: async ({ settings, ...request }, { caller }) => ({
      webhook: webhookToProto(await webhooks.change(caller, { ...request, settings: settingsFromProto(settings) })),
    }),
    pauseWebhook: async (request, { caller }) => ({ webhook: webhookToProto(await webhooks.pause(caller, request)) }),
    resumeWebhook: async (request, { caller }) => ({ webhook: webhookToProto(await webhooks.resume(caller, request)) }),
    deleteWebhook: async (request, { caller }) => {
      await webhooks.delete(caller, request);
      return {};
    },
    rotateWebhookSecret: async (request, { caller }) => withSecret(await webhooks.rotateSecret(caller, request)),
    testWebhook: async (request, { caller }) => ({ attempt: attemptToProto(await webhooks.test(caller, request)) }),
    listWebhookAttempts: async (request, { caller }) => ({
      attempts: (await webhooks.attempts(caller, request)).map(attemptToProto),
    }),
  };
}

function settingsFromProto(settings: proto.WebhookSettings | undefined): WebhookSettings {
  if (settings === undefined) return {};
  const { url, filter, order, format, timeoutMs } = settings;
  const ids = enumFromProto('ids', settings.ids, ['event', 'unique']);
  return {
    url: url || undefined,
    filter,
    order: enumFromProto('order', order, GROUP_ORDERS),
    ...(settings.orderBy.length > 0 && { orderBy: orderRulesFromProto(settings.orderBy) }),
    ...queuesFromProto(settings),
    format: enumFromProto('format', format, WEBHOOK_FORMATS),
    timeoutMs: timeoutMs || undefined,
    ...mapSettings(SHARED_SETTING_NAMES, (name) => settings[name] || undefined),
    onUndeliverable: enumFromProto('on_undeliverable', settings.onUndeliverable, UNDELIVERABLE),
    maxRedirects: settings.maxRedirects === 0 ? undefined : Math.max(0, settings.maxRedirects),
    maxPerMinute: settings.maxPerMinute === 0 ? undefined : Math.max(0, settings.maxPerMinute),
    headers: settings.headers && Object.fromEntries(settings.headers.values),
    uniqueIds: ids && ids === 'unique',
  };
}

/** Maps an enum value to `words[value - 1]`. 0 means unspecified. */
function enumFromProto<Word extends string>(field: string, value: number, words: readonly Word[]): Word | undefined {
  const word = words[value - 1];
  if (value === 0 || word !== undefined) return word;
  throw invalidArgument(`settings.${field}: ${value} is unknown; use 1 to ${words.length}`);
}

function withSecret({ webhook, secret }: WebhookWithSecret): proto.CreateWebhookResponse {
  return { webhook: webhookToProto(webhook), secret };
}

function webhookToProto(info: WebhookInfo): proto.Webhook {
  const { url, format, timeoutMs, maxRedirects, maxPerMinute, onUndeliverable, pausedFor, settings } = info;
  const { filter, order } = settings;
  return {
    name: info.name,
    settings: {
      url,
      timeoutMs,
      ...mapSettings(SHARED_SETTING_NAMES, (name) => settings[name]),
      maxRedirects: maxRedirects === 0 ? -1 : maxRedirects,
      maxPerMinute: maxPerMinute === 0 ? -1 : maxPerMinute,
      filter: filterToProto(filter),
      order: enumValue(GROUP_ORDERS, order),
      orderBy: orderRulesToProto(settings.orderBy),
      ...queuesToProto(settings),
      format: enumValue(WEBHOOK_FORMATS, format),
      onUndeliverable: enumValue(UNDELIVERABLE, onUndeliverable),
      headers: undefined,
      ids: info.uniqueIds ? proto.WebhookIds.UNIQUE : proto.WebhookIds.EVENT,
    },
    headerNames: [...info.headerNames],
    pausedFor,
    createdBy: info.createdBy ?? '',
    group: groupToProto(info),
  };
}

function attemptToProto({ id, ...attempt }: WebhookAttempt): proto.WebhookAttempt {
  return { eventId: id, ...attempt };
}
