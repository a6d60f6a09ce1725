import { GROUP_ORDERS, LIMITS, mapSettings, SHARED_SETTING_NAMES } from '../../base/index.js';
import { UNDELIVERABLE, WEBHOOK_FORMATS, type WebhookAttempt } from '../../machine/stream/index.js';
import type { Service, WebhookInfo } from '../../service/index.js';
import { backlogOf } from '../../service/index.js';
import { JSON_TYPE } from '../events/json-texts.js';
import * as answers from '../openapi/response-schemas.js';
import type { Schema } from '../openapi/schema.js';
import { FILTER, named, ORDER_BY, START, startOf } from './group-routes.js';
import { apiRoute, json, type Route } from './route.js';
import { linkedPage, nextPath, PAGE_QUERY } from './stream-routes.js';

const COUNT = { type: 'integer', minimum: 1 } as const;

const SETTINGS = {
  url: { type: 'string', description: 'target URL (http or https)', examples: ['https://shop.example/hook'] },
  filter: FILTER,
  order: { type: 'string', enum: GROUP_ORDERS },
  orderBy: ORDER_BY,
  format: { type: 'string', enum: WEBHOOK_FORMATS },
  timeoutMs: COUNT,
  ...mapSettings(SHARED_SETTING_NAMES, () => COUNT),
  onUndeliverable: { type: 'string', enum: UNDELIVERABLE },
  maxRedirects: { type: 'integer', minimum: 0 },
  maxPerMinute: { type: 'integer', minimum: 0, description: 'request rate limit; 0 for no limit' },
  headers: {
    type: 'object',
    additionalProperties: { type: 'string' },
    description: 'replaces all custom request headers; the values are never returned',
  },
  uniqueIds: { type: 'boolean', description: 'make webhook-id unique across streams (default: false)' },
} as const;

const SECRET = {
  type: 'string',
  description: 'whsec_ followed by 24 to 64 random bytes in Base64 (default: generated)',
} as const;

const NEW_WEBHOOK = {
  type: 'object',
  properties: {
    name: { type: 'string' },
    settings: { type: 'object', properties: SETTINGS, required: ['url'] },
    secret: SECRET,
    ...START,
  },
  required: ['name', 'settings'],
} as const satisfies Schema;
const CHANGES = { type: 'object', properties: SETTINGS } as const satisfies Schema;
const ROTATION = {
  type: 'object',
  properties: {
    secret: SECRET,
    overlapMs: { type: 'integer', minimum: 0, description: 'how long to keep signing with old secrets' },
  },
} as const satisfies Schema;

const LIMIT = {
  limit: { type: 'integer', minimum: 1, description: 'maximum number of attempts (default: all)' },
} as const;

const OVERLAP_MS = 24 * 60 * 60 * 1000;

const WEBHOOKS = '/v1/streams/{stream}/webhooks';

export function webhookRoutes({ webhooks }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      WEBHOOKS,
      {
        call: 'WebhookService/ListWebhooks',
        summary: 'List webhooks',
        answer: answers.WEBHOOKS,
        query: PAGE_QUERY,
      },
      async ({ caller, names, publicPath, query: text }, query) => {
        const { stream } = named(names);
        const path = nextPath(publicPath, text);
        const { items, next } = linkedPage(await webhooks.list(caller, { stream }), query, path);
        return json(200, { webhooks: items.map(webhookToJson), next });
      },
    ),
    apiRoute(
      'POST',
      WEBHOOKS,
      {
        call: 'WebhookService/CreateWebhook',
        summary: 'Create a webhook and return its secret',
        answer: answers.WEBHOOK_WITH_SECRET,
        body: { [JSON_TYPE]: NEW_WEBHOOK },
      },
      async ({ caller, names, body }) => {
        const { name, settings, secret = '', ...start } = await body.json(NEW_WEBHOOK);
        const request = { ...named(names), name, settings, start: startOf(start), secret };
        const created = await webhooks.create(caller, request);
        return json(201, { ...webhookToJson(created.webhook), secret: created.secret });
      },
    ),
    apiRoute(
      'GET',
      `${WEBHOOKS}/{name}`,
      {
        call: 'WebhookService/GetWebhook',
        summary: "Get a webhook's settings and progress",
        answer: answers.WEBHOOK,
      },
      async ({ caller, names }) => json(200, webhookToJson(await webhooks.show(caller, named(names)))),
    ),
    apiRoute(
      'PATCH',
      `${WEBHOOKS}/{name}`,
      {
        call: 'WebhookService/SetWebhook',
        summary: 'Update a webhook; omitted settings are unchanged',
        answer: answers.WEBHOOK,
        body: { [JSON_TYPE]: CHANGES },
      },
      async ({ caller, names, body }) => {
        const settings = await body.json(CHANGES);
        return json(200, webhookToJson(await webhooks.change(caller, { ...named(names), settings })));
      },
    ),
    apiRoute(
      'DELETE',
      `${WEBHOOKS}/{name}`,
      { call: 'WebhookService/DeleteWebhook', summary: 'Delete a webhook' },
      async ({ caller, names }) => {
        await webhooks.delete(caller, named(names));
        return json(200, {});
      },
    ),
    ...actionRoutes(webhooks),
  ];
}

function actionRoutes(webhooks: Service['webhooks']): Route[] {
  return [
    apiRoute(
      'GET',
      `${WEBHOOKS}/{name}/deliveries`,
      {
        call: 'WebhookService/ListWebhookAttempts',
        summary: 'List recent delivery attempts, newest first',
        answer: answers.ATTEMPTS,
        query: LIMIT,
      },
      async ({ caller, names }, { limit = LIMITS.webhookAttempts }) => {
        const attempts = await webhooks.attempts(caller, { ...named(names), limit });
        return json(200, { deliveries: attempts.map(attemptToJson) });
      },
    ),
    apiRoute(
      'POST',
      `${WEBHOOKS}/{name}/pause`,
      { call: 'WebhookService/PauseWebhook', summary: 'Pause a webhook', answer: answers.WEBHOOK },
      async ({ caller, names }) => json(200, webhookToJson(await webhooks.pause(caller, named(names)))),
    ),
    apiRoute(
      'POST',
      `${WEBHOOKS}/{name}/resume`,
      {
        call: 'WebhookService/ResumeWebhook',
        summary: 'Resume a webhook',
        answer: answers.WEBHOOK,
      },
      async ({ caller, names }) => json(200, webhookToJson(await webhooks.resume(caller, named(names)))),
    ),
    apiRoute(
      'POST',
      `${WEBHOOKS}/{name}/test`,
      {
        call: 'WebhookService/TestWebhook',
        summary: 'Send a test event',
        answer: answers.ATTEMPT,
      },
      async ({ caller, names }) => json(200, attemptToJson(await webhooks.test(caller, named(names)))),
    ),
    apiRoute(
      'POST',
      `${WEBHOOKS}/{name}/secret`,
      {
        call: 'WebhookService/RotateWebhookSecret',
        summary: "Rotate a webhook's secret and return the new one",
        answer: answers.WEBHOOK_WITH_SECRET,
        body: { [JSON_TYPE]: ROTATION },
      },
      async ({ caller, names, body }) => {
        const { secret = '', overlapMs = OVERLAP_MS } = await body.json(ROTATION);
        const rotated = await webhooks.rotateSecret(caller, { ...named(names), secret, overlapMs });
        return json(200, { ...webhookToJson(rotated.webhook), secret: rotated.secret });
      },
    ),
  ];
}

function webhookToJson({ settings, ...info }: WebhookInfo): Record<string, unknown> {
  const { name, url, format, timeoutMs, maxRedirects, maxPerMinute, onUndeliverable, pausedFor } = info;
  const { filter, order, orderBy } = settings;
  const { lag, acknowledged, redelivered, parked, skipped } = info;
  return {
    ...{ name, url, pausedFor, filter, order, format, timeoutMs },
    ...mapSettings(SHARED_SETTING_NAMES, (setting) => settings[setting]),
    ...{ onUndeliverable, maxRedirects, maxPerMinute, lag, acknowledged, redelivered, parked, skipped },
    ...backlogOf(info),
    failing: info.failing ?? 0,
    ...(orderBy && { orderBy }),
    headerNames: info.headerNames ?? [],
    uniqueIds: info.uniqueIds ?? false,
    ...(info.createdBy && { createdBy: info.createdBy }),
  };
}

function attemptToJson({ id, atMs, ...attempt }: WebhookAttempt): Record<string, unknown> {
  return { id, at: new Date(atMs).toISOString(), ...attempt };
}
