import { crc32 } from 'node:zlib';
import { FlotillaError, invalidArgument, messageOf } from '../../base/index.ts';
import { templateChecksumOf } from '../../codecs/index.ts';
import { excerpt, jobNamespaceOf, PARKED_ROOT, parseEventId, type QueryTerms } from '../../event/index.ts';
import { isTaskNamespace } from '../../tasks/index.ts';
import { checkText } from '../options/arguments.ts';
import type { Metadata } from '../options/metadata.ts';
import { UNREADABLE_ADVICE } from '../options/wrong-event.ts';
import type { EventForm } from '../produce/event-form.ts';
import { checkEventKeys, type EventInput } from '../produce/event-input.ts';
import { type Event, plainEvent, plainMetadataOf } from '../read/event.ts';
import type { EventKind } from './event-kind.ts';
import type { TypedEvent } from './event-types.ts';
import { taskExclusionsOf } from './task-events.ts';
import { withPlainTerms } from './template-globs.ts';
import { versionOf } from './versions.ts';

/** The number of templates that an error message lists. */
const LISTED_TEMPLATES = 8;

interface Match {
  readonly namespace: string;
  readonly kind: EventKind;
  readonly params: Record<string, string>;
}

/** Finds the kind of an event, and converts events with it. */
export class EventCatalog implements EventForm<TypedEvent, EventInput> {
  readonly kinds: readonly EventKind[];
  readonly signature: string;
  /** See `DefinedKinds` in event.proto. */
  readonly checksums: Buffer;
  readonly hasTags: boolean;
  /** The names of all parameters. */
  readonly parameters: ReadonlySet<string>;
  /**
   * If true, an event in an undefined namespace is assumed to come from a newer deployment. If all definitions are bare
   * schemas, this is false and such an event is invalid.
   */
  readonly isStrict: boolean;
  /** False if the application has put its own events into the namespaces of tasks. */
  private readonly skipsTasks: boolean;
  /** The kinds by the last component of their glob, so that a lookup tests only a few. */
  private readonly byEnding = new Map<string, EventKind[]>();
  private readonly byTemplate = new Map<string, EventKind>();
  /** The result of the last {@link kindAt}, which usually precedes the decoding of the same event. */
  private lastMatch: Match | undefined;
  /** @internal */
  readonly sampler: NonNullable<EventForm<TypedEvent, EventInput>['sampler']> = {
    templateAt: (namespace) => this.kindAt(namespace)?.template.text,
    checksumOf: (event) => this.kindAt(event.namespace)?.checksumOf(event),
  };

  constructor(kinds: readonly EventKind[], isStrict = kinds.some(({ isBare }) => !isBare)) {
    for (const kind of kinds) {
      const { template } = kind;
      for (const { template: other } of this.byTemplate.values())
        if (other.overlaps(template))
          throw invalidArgument(`${other.text} and ${template.text} can match the same namespace; change one of them`);
      const ending = template.glob.split('/').at(-1) ?? '';
      this.byEnding.getOrInsert(ending, []).push(kind);
      this.byTemplate.set(template.text, kind);
    }
    const names = kinds.map(({ template, versions }) => `${template.text}@${versions.signature}`);
    this.kinds = kinds;
    this.hasTags = kinds.some(({ hasTags }) => hasTags);
    this.parameters = new Set(kinds.flatMap(({ template }) => template.parameters));
    this.isStrict = isStrict;
    this.skipsTasks = !kinds.some(({ template }) => isTaskNamespace(template.text));
    this.checksums = Buffer.concat(kinds.map(({ template }) => templateChecksumOf(template.text)));
    this.signature = String(crc32(names.sort().join('\0')));
  }

  has(template: string): boolean {
    return this.byTemplate.has(template);
  }

  /** Leaves out a parameter with an unescaped leading dot, because a read by the template would skip its event. */
  kindAt(namespace: string): EventKind | undefined {
    const kind = this.deliveredKindAt(namespace);
    const params = namespace.includes('/.') ? kind?.template.match(namespace) : undefined;
    return params && Object.values(params).some((value) => value.startsWith('.')) ? undefined : kind;
  }

  /** Accepts such a dot, as a stored filter does. */
  deliveredKindAt(namespace: string): EventKind | undefined {
    this.lastMatch = this.find(namespace);
    return this.lastMatch?.kind;
  }

  skips({ namespace }: Pick<Event, 'namespace'>): boolean {
    return this.skipsTasks && isTaskNamespace(namespace);
  }

  exclusionsOf(terms: QueryTerms): string[] {
    return this.skipsTasks ? taskExclusionsOf(terms) : [];
  }

  plainTerms<Options>(options: Options): Options {
    return withPlainTerms(this, options);
  }

  kindOf(template: string, field: string): EventKind {
    checkText(template, field);
    const kind = this.byTemplate.get(template);
    if (kind === undefined) throw invalidArgument(`${field}: ${this.undefinedMessage(template)}`);
    return kind;
  }

  /** The caller adds `defaults` later. Here they only satisfy `requiredMetadata`. */
  encode(inputs: readonly EventInput[], defaults?: Metadata): EventInput[] {
    if (!Array.isArray(inputs)) throw invalidArgument('events: must be an array');
    return inputs.map((input: EventInput, position) => {
      const field = `events[${position}]`;
      checkEventKeys(input, field);
      checkText(input.namespace, `${field}.namespace`);
      // The task has validated its draft.
      if ((input.type === 'start' || input.type === 'signal') && this.skips(input)) return input;
      const kind = this.kindAt(input.namespace);
      if (kind === undefined) throw invalidArgument(`${field}.namespace: ${this.undefinedMessage(input.namespace)}`);
      kind.requireMetadata(input, defaults, field);
      return kind.encode(input, field);
    });
  }

  decode(stored: Event): TypedEvent {
    const event = this.asDefined(stored);
    const match = this.lastMatch?.namespace === event.namespace ? this.lastMatch : this.find(event.namespace);
    // Events must not share their parameters.
    this.lastMatch = undefined;
    if (match === undefined) {
      const reason = this.isStrict ? 'UNKNOWN_DEFINITION' : undefined;
      throw unexpected(event, `namespace: ${this.undefinedMessage(event.namespace)}`, { reason });
    }
    const { kind, params } = match;
    const { metadata } = event;
    if (kind.versions.isTooNew(metadata)) {
      const { current } = kind.versions;
      const problem = `it has version ${versionOf(metadata)}, and this program reads up to ${current}`;
      throw unexpected(event, problem, { reason: 'UNKNOWN_DEFINITION' });
    }
    try {
      return kind.decode(event, params, metadata);
    } catch (error) {
      throw unexpected(event, messageOf(error), { cause: error });
    }
  }

  knows(stored: Event): boolean {
    const event = this.asDefined(stored);
    const kind = this.deliveredKindAt(event.namespace);
    return kind === undefined ? !this.isStrict : !kind.versions.isTooNew(plainMetadataOf(event));
  }

  defines(event: Event): boolean {
    return this.find(event.namespace) !== undefined;
  }

  hasDefaultType({ namespace, type }: Pick<Event, 'namespace' | 'type'>): boolean {
    return this.kindAt(namespace)?.isDefaultType(type) === true;
  }

  /** Gives a parked copy the namespace of its job, whose definition describes its data. */
  private asDefined(event: Event): Event {
    if (!event.namespace.startsWith(`${PARKED_ROOT}/`) || this.find(event.namespace) !== undefined) return event;
    const copy = event.source.eventAt(event.position, parseEventId(event.id, 'id'), event.timestampMs);
    return plainEvent({ ...copy, namespace: jobNamespaceOf(copy) });
  }

  private find(namespace: string): Match | undefined {
    const ending = namespace.slice(namespace.lastIndexOf('/') + 1);
    return matchAmong(this.byEnding.get(ending), namespace) ?? matchAmong(this.byEnding.get('*'), namespace);
  }

  /** Builds the error message for an undefined namespace. Templates with the same first component are listed first. */
  private undefinedMessage(name: string): string {
    const root = name.slice(0, name.indexOf('/', 1) + 1);
    const templates = [...this.byTemplate.keys()];
    templates.sort((left, right) => Number(right.startsWith(root)) - Number(left.startsWith(root)));
    const more = templates.length > LISTED_TEMPLATES ? ` and ${templates.length - LISTED_TEMPLATES} more` : '';
    return `${excerpt(name)} does not match any of ${templates.slice(0, LISTED_TEMPLATES).join(', ')}${more}`;
  }
}

function matchAmong(kinds: readonly EventKind[] | undefined, namespace: string): Match | undefined {
  for (const kind of kinds ?? []) {
    const params = kind.match(namespace);
    if (params !== undefined) return { namespace, kind, params };
  }
  return undefined;
}

function unexpected(
  { id, namespace }: Event,
  problem: string,
  options: ConstructorParameters<typeof FlotillaError>[2],
): FlotillaError {
  const message = `event ${id} in ${excerpt(namespace)} does not match its definition: ${problem}`;
  const advice =
    options?.reason === 'UNKNOWN_DEFINITION' ? 'deploy the newer release that defines it' : UNREADABLE_ADVICE;
  return new FlotillaError('UNEXPECTED_EVENT', `${message}; ${advice}`, options);
}
