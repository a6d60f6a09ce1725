import { LIMITS, mapSettings, SHARED_SETTING_NAMES } from '../../base/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { Service, WebhookInfo } from '../../service/index.ts';
import { UNDELIVERABLE, WEBHOOK_FORMATS, type WebhookAttempt } from '../../state-machines/stream/index.ts';
import { JSON_TYPE } from '../events/json-texts.ts';
import * as responses from '../openapi/response-schemas.ts';
import { declaredFields, type Json } from '../openapi/response-types.ts';
import type { Schema } from '../openapi/schema.ts';
import { apiRoute, pathRouteFor } from './api-route.ts';
import { FILTER, ORDERING, prioritiesToJson, RELEASE_QUERY, START, startOf } from './group-routes.ts';
import type { Route } from './route.ts';
import { linkedPage, nextPath, PAGE_QUERY } from './stream-routes.ts';
import { created } from './typed-response.ts';

const COUNT = { type: 'integer', minimum: 1 } as const;

const SETTINGS = {
  url: { type: 'string', description: 'target URL (http or https)', examples: ['https://shop.example/hook'] },
  filter: FILTER,
  ...ORDERING,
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
  uniqueIds: { type: 'boolean', description: 'make webhook-id unique across streams (default: true)' },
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
    fromNow: { type: 'boolean', description: 'skip existing events, or send them if false; required if any match' },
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

const webhookRoute = pathRouteFor(responses.WEBHOOK, webhookToJson);
const attemptRoute = pathRouteFor(responses.ATTEMPT, attemptToJson);

export function webhookRoutes({ webhooks }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      WEBHOOKS,
      OPERATIONS.listWebhooks,
      { summary: 'List webhooks', response: responses.WEBHOOKS, query: PAGE_QUERY },
      async ({ caller, names, publicPath, query: text }, query) => {
        const { stream } = names;
        const path = nextPath(publicPath, text);
        const { items, next } = linkedPage(await webhooks.list(caller, { stream }), query, path);
        return { webhooks: items.map(webhookToJson), next };
      },
    ),
    apiRoute(
      'POST',
      WEBHOOKS,
      OPERATIONS.createWebhook,
      {
        summary: 'Create a webhook and return its secret',
        response: responses.WEBHOOK_WITH_SECRET,
        body: { [JSON_TYPE]: NEW_WEBHOOK },
      },
      async ({ caller, names, body }) => {
        const { name, settings, secret = '', ...start } = await body.json(NEW_WEBHOOK);
        const request = {
          ...names,
          name,
          settings: { ...settings, uniqueIds: settings.uniqueIds ?? true },
          start: startOf(start),
          secret,
          refuseBacklog: (start.startAfter ?? start.since ?? start.fromNow) === undefined,
        };
        const result = await webhooks.create(caller, request);
        return created({ ...webhookToJson(result.webhook), secret: result.secret });
      },
    ),
    webhookRoute(
      'GET',
      `${WEBHOOKS}/{name}`,
      OPERATIONS.getWebhook,
      "Get a webhook's settings and progress",
      webhooks.show,
    ),
    apiRoute(
      'PATCH',
      `${WEBHOOKS}/{name}`,
      OPERATIONS.setWebhook,
      {
        summary: 'Update a webhook; omitted settings are unchanged',
        response: responses.WEBHOOK,
        query: RELEASE_QUERY,
        body: { [JSON_TYPE]: CHANGES },
      },
      async ({ caller, names, body }, query) => {
        const settings = await body.json(CHANGES);
        const webhook = await webhooks.change(caller, { ...names, ...query, settings });
        return webhookToJson(webhook);
      },
    ),
    apiRoute(
      'DELETE',
      `${WEBHOOKS}/{name}`,
      OPERATIONS.deleteWebhook,
      { summary: 'Delete a webhook', query: RELEASE_QUERY },
      async ({ caller, names }, query) => {
        await webhooks.delete(caller, { ...names, ...query });
        return {};
      },
    ),
    apiRoute(
      'GET',
      `${WEBHOOKS}/{name}/deliveries`,
      OPERATIONS.listWebhookAttempts,
      { summary: 'List recent delivery attempts, newest first', response: responses.ATTEMPTS, query: LIMIT },
      async ({ caller, names }, { limit = LIMITS.webhookAttempts }) => {
        const attempts = await webhooks.attempts(caller, { ...names, limit });
        return { deliveries: attempts.map(attemptToJson) };
      },
    ),
    webhookRoute('POST', `${WEBHOOKS}/{name}/pause`, OPERATIONS.pauseWebhook, 'Pause a webhook', webhooks.pause),
    webhookRoute('POST', `${WEBHOOKS}/{name}/resume`, OPERATIONS.resumeWebhook, 'Resume a webhook', webhooks.resume),
    attemptRoute('POST', `${WEBHOOKS}/{name}/test`, OPERATIONS.testWebhook, 'Send a test event', webhooks.test),
    apiRoute(
      'POST',
      `${WEBHOOKS}/{name}/secret`,
      OPERATIONS.rotateWebhookSecret,
      {
        summary: "Rotate a webhook's secret and return the new one",
        response: responses.WEBHOOK_WITH_SECRET,
        body: { [JSON_TYPE]: ROTATION },
      },
      async ({ caller, names, body }) => {
        const { secret = '', overlapMs = OVERLAP_MS } = await body.json(ROTATION);
        const rotated = await webhooks.rotateSecret(caller, { ...names, secret, overlapMs });
        return { ...webhookToJson(rotated.webhook), secret: rotated.secret };
      },
    ),
  ];
}

function webhookToJson({ settings, createdBy, ...info }: WebhookInfo): Json<typeof responses.WEBHOOK> {
  const priorities = prioritiesToJson(settings);
  return declaredFields(responses.WEBHOOK, { ...info, ...settings, priorities, createdBy: createdBy || undefined });
}

function attemptToJson({ atMs, ...attempt }: WebhookAttempt): Json<typeof responses.ATTEMPT> {
  return declaredFields(responses.ATTEMPT, { ...attempt, at: new Date(atMs).toISOString() });
}
