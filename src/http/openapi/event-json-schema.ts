import type { Schema } from './schema.ts';

const TEXT = { type: 'string' } as const;
const ID = { type: 'string', description: '25 digits, or COUNTER.ACTOR such as 12345.1' } as const;

/** The fields of an event that a client sends. `newEventFromJson` validates them. */
const NEW_EVENT_KEYS = {
  namespace: { type: 'string', description: 'such as /orders/7' },
  type: TEXT,
  tags: { type: 'array', items: TEXT, description: 'a set of up to 128 tags, such as course:c1' },
  contentType: TEXT,
  parentId: { ...ID, description: 'the event that caused this one' },
  metadata: { type: 'object', additionalProperties: TEXT },
  data: { type: 'string', description: 'text' },
  dataBase64: { type: 'string', description: 'binary data in Base64; an alternative to data' },
} as const;

const ANY_DATA = { description: 'a string is stored as text, and any other JSON value as application/json' } as const;

/** The event of a recurring schedule. */
export const UNTIMED_EVENT = { type: 'object', properties: NEW_EVENT_KEYS, required: ['namespace'] } as const;
export const NEW_UNTIMED_EVENT: Schema = { ...UNTIMED_EVENT, properties: { ...NEW_EVENT_KEYS, data: ANY_DATA } };

export const NEW_EVENT: Schema = {
  type: 'object',
  properties: {
    ...NEW_EVENT_KEYS,
    data: ANY_DATA,
    occurredAt: { type: ['string', 'integer'], description: 'when the event happened: ISO 8601 or Unix milliseconds' },
    deliverAt: {
      type: ['string', 'integer'],
      description: 'when consumer groups and webhooks receive the event: ISO 8601 or Unix milliseconds',
    },
    delayMs: { type: 'integer', minimum: 0, description: 'alternative to deliverAt: delay after the append' },
    durable: { type: 'boolean', description: 'if false, send to current subscribers without storing' },
  },
  required: ['namespace'],
  examples: [{ namespace: '/orders/7', type: 'placed', data: '{"total":42}' }],
};

export const EVENT = {
  type: 'object',
  properties: {
    id: ID,
    timestamp: { type: 'string', description: 'ISO 8601, UTC' },
    occurredAt: { type: 'string', description: 'when the event happened, if its producer specified that' },
    deliverAt: { type: 'string', description: 'delivery time of a scheduled event' },
    ...NEW_EVENT_KEYS,
  },
  required: ['id', 'timestamp', 'namespace'],
} as const satisfies Schema;

/** An event in CloudEvents format. `newEventFromCloudEvent` validates it. */
export const CLOUD_EVENT: Schema = {
  type: 'object',
  description: 'CloudEvents 1.0: the namespace is the subject, or the source if there is no subject',
  properties: {
    specversion: TEXT,
    id: TEXT,
    source: TEXT,
    type: TEXT,
    subject: TEXT,
    time: TEXT,
    datacontenttype: TEXT,
    dataschema: TEXT,
    data: { description: 'any JSON value, or a string if datacontenttype is not JSON' },
    data_base64: TEXT,
    flotillatags: { type: 'string', description: 'tags, separated by commas' },
    flotillaversion: { description: 'the version of the data: a positive integer, as a number or a string' },
    flotillametadata: { type: 'string', description: 'a JSON object of metadata whose keys cannot be attribute names' },
  },
  additionalProperties: { description: 'an extension: a string, a number or a boolean' },
  required: ['specversion', 'id', 'source', 'type'],
  examples: [{ specversion: '1.0', id: 'a1', source: 'https://shop.example', type: 'placed', subject: '/orders/7' }],
};
