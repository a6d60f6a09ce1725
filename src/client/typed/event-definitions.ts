import { FlotillaError, invalidArgument, messageOf } from '../../base/index.js';
import { excerpt } from '../../event/index.js';
import { decodePayload, invalidPayload } from '../../wire/index.js';
import { checkOptions, checkText } from '../arguments.js';
import { checkEventKeys, type EventInput } from '../produce/event-input.js';
import type { Event } from '../read/event.js';
import { warnOnce } from '../warnings.js';
import type { EventForm } from './event-form.js';
import type { EventAt, EventSchemas, InputAt, TypedEvent } from './event-types.js';
import { NamespaceTemplate } from './namespace-template.js';
import { isSchema, type StandardSchema, validate } from './standard-schema.js';
import { storedData } from './stored-data.js';

const DEFAULT_TYPE = 'application/json';

interface Definition {
  readonly template: NamespaceTemplate;
  readonly schema: StandardSchema;
}

/** A set of event types, created by {@link defineEvents} for {@link FlotillaClient.typed}. */
export class EventDefinitions<Schemas extends EventSchemas> implements EventForm<EventAt<Schemas>, InputAt<Schemas>> {
  /** Globs that match the defined events. */
  readonly globs: readonly string[];
  private readonly definitions: readonly Definition[];

  /** @internal */
  constructor(schemas: Schemas) {
    checkOptions(schemas, {}, 'schemas');
    this.definitions = Object.entries(schemas).map(([text, schema]) => {
      if (!isSchema(schema)) throw invalidArgument(`${text}: the schema must implement Standard Schema`);
      return { template: new NamespaceTemplate(text), schema };
    });
    this.globs = this.definitions.map(({ template }) => template.glob);
    for (const [position, { template }] of this.definitions.entries()) {
      const other = this.definitions.slice(0, position).find((earlier) => earlier.template.overlaps(template));
      if (other === undefined) continue;
      throw invalidArgument(
        `${other.template.text} and ${template.text} can match the same namespace; change one of them`,
      );
    }
  }

  /** Converts typed inputs to plain ones, validating the data in the form in which readers will see it. */
  encode(inputs: readonly InputAt<Schemas>[]): EventInput[] {
    if (!Array.isArray(inputs)) throw invalidArgument('events: must be an array');
    return inputs.map((input: EventInput, position) => {
      const field = `events[${position}]`;
      checkEventKeys(input, field);
      const { namespace, data: value, contentType = DEFAULT_TYPE } = input;
      checkText(namespace, `${field}.namespace`);
      const { schema, template } = this.find(namespace, `${field}.namespace`);
      try {
        const { data, isStable } = storedData(schema, value, contentType);
        if (!isStable)
          warnOnce(
            `the schema of ${template.text} gives a different value on each read; pass generated values in data`,
          );
        return { ...input, data, contentType: data && contentType };
      } catch (error) {
        throw invalidPayload(`${field}.data`, error);
      }
    });
  }

  /** Converts an event to its typed form. Throws UNEXPECTED_EVENT if it matches no definition. */
  decode(event: Event): EventAt<Schemas> {
    const { id, namespace, type, parentId, timestamp, metadata, contentType = DEFAULT_TYPE } = event;
    try {
      const { template, schema, params } = this.find(namespace, 'namespace');
      const isEmpty = event.data.byteLength === 0 && event.contentType === undefined;
      const data = validate(schema, isEmpty ? undefined : decodePayload(event.data, contentType));
      const typed: TypedEvent = {
        ...{ id, template: template.text, params, namespace, data },
        ...{ type, parentId, timestamp, metadata },
        ...(event.deliverAt && { deliverAt: event.deliverAt }),
      };
      return typed as EventAt<Schemas>;
    } catch (error) {
      const message = `event ${id} in ${excerpt(namespace)} does not match its definition: ${messageOf(error)}`;
      throw new FlotillaError('UNEXPECTED_EVENT', message, { cause: error });
    }
  }

  private find(namespace: string, field: string): Definition & { readonly params: Record<string, string> } {
    const parts = namespace.split('/');
    for (const definition of this.definitions) {
      const params = definition.template.match(parts);
      if (params !== undefined) return { ...definition, params };
    }
    const templates = this.definitions.map(({ template }) => template.text).join(', ');
    throw invalidArgument(`${field}: ${excerpt(namespace)} does not match any of ${templates}`);
  }
}

/** The union of events that a typed client reads: `type ShopEvent = EventOf<typeof shop>`. */
export type EventOf<Definitions> = Definitions extends EventDefinitions<infer Schemas> ? EventAt<Schemas> : never;

/** The union of events that a typed client can append. */
export type InputOf<Definitions> = Definitions extends EventDefinitions<infer Schemas> ? InputAt<Schemas> : never;

/**
 * Defines the data type of each namespace, using any Standard Schema library, such as Zod, Valibot, ArkType or Effect.
 * A parameter in braces matches one path component.
 *
 * @example
 * const shop = defineEvents({
 *   '/orders/{id}/placed': z.object({ total: z.number() }),
 *   '/orders/{id}/paid': z.object({ by: z.string() }),
 * });
 * await client.typed(shop).produce({ namespace: '/orders/7/placed', data: { total: 42 } });
 */
export function defineEvents<const Schemas extends EventSchemas>(schemas: Schemas): EventDefinitions<Schemas> {
  return new EventDefinitions(schemas);
}
