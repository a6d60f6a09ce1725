import { checkedGroupRate, type GroupRateLimit, invalidArgument, messageOf } from '../../base/index.ts';
import {
  checkTagCount,
  checkTaskName,
  decode,
  isOwnTag,
  JOB_TYPES,
  jsonBytes,
  type KnownSignal,
  type NewRunEvent,
  type RetryPolicy,
  runNamespace,
  type Signal,
  type StartInput,
  TAGS,
  TASK_LIMITS,
  taskGlobs,
  taskNamespace,
  VALIDATED_KEY,
  valueTooLarge,
} from '../../tasks/index.ts';
import type { GroupOptions } from '../consumers/group-options.ts';
import { checkTexts } from '../options/arguments.ts';
import { optionsCheck } from '../options/option-check.ts';
import { isSchema, type SchemaOutput, type StandardSchema, validate } from '../options/standard-schema.ts';
import type { EventInput } from '../produce/event-input.ts';
import { brand } from './brands.ts';
import { delayOf } from './errors.ts';
import { readValue, storedInput, storedOutput } from './values.ts';

export type SignalSchemas = Readonly<Record<string, StandardSchema>>;

export interface TaskOptions<
  Input extends StandardSchema,
  Output extends StandardSchema,
  Signals extends SignalSchemas = SignalSchemas,
> {
  /** Validates the input when a run is started, and again in the worker. Default: any JSON. */
  readonly input?: Input | undefined;
  /** Validates the handler's result. An invalid one fails the run. Default: any value that a step may return. */
  readonly output?: Output | undefined;
  /** The schema of each signal, by name. It types `send()` and `waitFor()`, which refuse other names. Default: any. */
  readonly signals?: Signals | undefined;
  /** How often the handler, and each of its steps, may throw or time out before it has failed. Default: 5. */
  readonly attempts?: number | undefined;
  /** The first retry delay, which doubles up to 5 minutes. Jitter shortens each delay by up to half. Default: 1 s. */
  readonly backoffMs?: number | undefined;
  /** How long the runs of a worker that has crashed or lost its connection wait for another one. Default: 30 s. */
  readonly ackTimeoutMs?: number | undefined;
  /** Names the tenant of an input. Tenants take turns, so that one's backlog does not delay the others. */
  readonly tenant?: ((input: SchemaOutput<Input>) => string) | undefined;
  /** Limits each tenant across all workers. A run that waits does not count as in flight. */
  readonly perTenant?:
    | { readonly maxInFlight?: number | undefined; readonly rateLimit?: GroupRateLimit | undefined }
    | undefined;
  /** Limits how often runs start or continue in any period, across all workers. */
  readonly rateLimit?: GroupRateLimit | undefined;
}

export interface DraftOptions {
  /** Any text of up to 900 characters once percent-encoded. */
  readonly id?: string | undefined;
  /** The run's events and its children get these tags, so that an erasure by one of them covers the whole run. */
  readonly tags?: readonly string[] | undefined;
  /** From 0 to 3. Runs with a higher number start first. Default: 0. */
  readonly priority?: number | undefined;
  /** The run starts no earlier than this. */
  readonly delayMs?: number | undefined;
  /**
   * Delays the run by `ms`, and cancels it if another run with this key has been started by then. The runs of a key
   * never overlap, so the newest one ends last. Each tenant has its own keys. It cannot be combined with `id`.
   */
  readonly debounce?: { readonly key: string; readonly ms: number } | undefined;
}

/** The event that starts a run, or sends it a signal. */
export interface TaskDraft extends EventInput {
  readonly namespace: `/_tasks/${string}`;
  readonly type: 'start' | 'signal';
}

export const DRAFT_KINDS = {
  id: 'string',
  tags: 'any',
  priority: 'number',
  delayMs: 'any',
  debounce: 'object',
} as const;

const checkTaskOptions = optionsCheck<TaskOptions<StandardSchema, StandardSchema>>({
  input: 'any',
  output: 'any',
  signals: 'object',
  attempts: 'any',
  backoffMs: 'any',
  ackTimeoutMs: 'number',
  tenant: 'function',
  perTenant: 'object',
  rateLimit: 'object',
});
const checkPerTenant = optionsCheck<{ maxInFlight: 0; rateLimit: 0 }>({ maxInFlight: 'number', rateLimit: 'object' });
const checkDebounce = optionsCheck<{ key: 0; ms: 0 }>({ key: 'string', ms: 'any' });

/** A worker fails a run long before this, so its job is parked only if that end cannot be written. */
const MAX_DELIVERIES = 100;

/** The name, schemas and limits of a task. See {@link defineTask}. */
export class TaskDefinition<
  Input extends StandardSchema = StandardSchema,
  Output extends StandardSchema = StandardSchema,
  Signals extends SignalSchemas = SignalSchemas,
> {
  static {
    brand(TaskDefinition, 'TaskDefinition');
  }

  readonly name: string;
  readonly input: Input | undefined;
  readonly output: Output | undefined;
  readonly signals: Signals | undefined;
  /** @internal */
  readonly policy: RetryPolicy;
  private readonly options: Omit<TaskOptions<StandardSchema, StandardSchema>, 'input' | 'output' | 'signals'>;

  /** @internal */
  constructor(name: string, options: TaskOptions<Input, Output, Signals>) {
    checkTaskName(name);
    checkTaskOptions(options);
    const { input, output, signals, attempts = 5, backoffMs = 1000, tenant, perTenant, rateLimit } = options;
    for (const [field, schema] of Object.entries({ input, output }))
      if (schema !== undefined && !isSchema(schema)) throw invalidArgument(`${field}: must be a Standard Schema`);
    for (const [signal, schema] of Object.entries(signals ?? {}))
      if (!isSchema(schema)) throw invalidArgument(`signals.${signal}: must be a Standard Schema`);
    if (perTenant !== undefined) checkPerTenant(perTenant, 'perTenant');
    if (perTenant !== undefined && tenant === undefined) throw invalidArgument('perTenant: requires tenant');
    if (rateLimit !== undefined) checkedGroupRate(rateLimit);
    this.name = name;
    this.input = input;
    this.output = output;
    this.signals = signals;
    this.options = options as TaskDefinition['options'];
    this.policy = { attempts: attemptsOf(attempts), backoffMs: delayOf(backoffMs, 'backoffMs') };
  }

  /** @internal The settings that every release of the task has. A starter passes only these. */
  get queue(): GroupOptions {
    const priorities = Array.from({ length: TASK_LIMITS.priority }, (_, at) => ({
      tags: [TAGS.priority + (TASK_LIMITS.priority - at)],
    }));
    return { glob: taskGlobs(this.name), types: JOB_TYPES, order: 'none', priorities, maxDeliveries: MAX_DELIVERIES };
  }

  /** @internal Null removes a limit that an earlier release has stored. */
  get settings(): GroupOptions {
    const { tenant, perTenant, rateLimit = null, ackTimeoutMs } = this.options;
    const fairness = tenant ? { by: { tag: TAGS.tenant }, ...perTenant } : null;
    return { ...this.queue, rateLimit, fairness, ...(ackTimeoutMs !== undefined && { ackTimeoutMs }) };
  }

  /** @internal Throws INVALID_ARGUMENT, which names `field`. */
  startInput(value: unknown, field = 'input'): StartInput {
    const input = storedInput(value, field, this.input);
    if (jsonBytes(input) > TASK_LIMITS.valueBytes) throw invalidArgument(valueTooLarge(field).message);
    return { input, isValidated: this.input && true };
  }

  /** @internal Throws INVALID_ARGUMENT if the task declares its signals, and has none of this name. */
  signalSchema(name: string): StandardSchema | undefined {
    const { signals } = this;
    if (signals === undefined || Object.hasOwn(signals, name)) return signals?.[name];
    const known = Object.keys(signals).join(', ') || 'none';
    throw invalidArgument(`name: task "${this.name}" has no signal ${JSON.stringify(name)}; it has ${known}`);
  }

  /** @internal Throws INVALID_ARGUMENT. */
  signalOf(name: string, value: unknown, id: string | undefined): Signal {
    const schema = this.signalSchema(name);
    try {
      const stored = storedOutput(value, schema);
      if (stored.value === undefined) throw new TypeError('is undefined, which waitFor() returns for a timeout');
      if (stored.accepted?.isFinal) throw new TypeError('its schema gives another result once it is stored');
      return { name, ...stored, id, isValidated: schema && true };
    } catch (error) {
      throw invalidArgument(`value: ${messageOf(error)}`);
    }
  }

  /** @internal Returns why the schema refuses a signal that another program has sent. */
  checkSignal(signal: KnownSignal): string | undefined {
    try {
      const schema = this.signalSchema(signal.name);
      if (schema !== undefined) validate(schema, decode(signal));
      return undefined;
    } catch (error) {
      return messageOf(error).slice(0, TASK_LIMITS.errorLength).toWellFormed();
    }
  }

  /** @internal Throws INVALID_ARGUMENT, which names `field` or an option. */
  startEvent(input: unknown, options: DraftOptions, field = 'input'): NewRunEvent {
    const { id, tags = [], priority = 0, debounce } = options;
    const { input: stored } = this.startInput(input, field);
    checkOwnTags(tags);
    if (!Number.isInteger(priority) || priority < 0 || priority > TASK_LIMITS.priority)
      throw invalidArgument(`priority: ${priority} is not a whole number from 0 to ${TASK_LIMITS.priority}`);
    const data = JSON.stringify(stored);
    return {
      namespace: id === undefined ? taskNamespace(this.name) : runNamespace({ task: this.name, id }),
      type: 'start',
      data,
      contentType: data && 'application/json',
      tags: [
        ...tags,
        ...this.tenantTags(stored),
        ...(priority > 0 ? [TAGS.priority + priority] : []),
        ...(debounce ? [TAGS.debounce + debounce.key] : []),
      ],
      ...(this.input && { metadata: { [VALIDATED_KEY]: '1' } }),
      delayMs: startDelayOf(options) || undefined,
    };
  }

  private tenantTags(stored: unknown): string[] {
    if (this.options.tenant === undefined) return [];
    const tenant = this.options.tenant(readValue({ value: stored }, this.input));
    if (typeof tenant === 'string' && tenant !== '') return [TAGS.tenant + tenant];
    throw invalidArgument(`tenant: returned ${JSON.stringify(tenant)}, but must return text that is not empty`);
  }
}

export function checkOwnTags(tags: readonly string[]): void {
  checkTexts(tags, 'tags');
  checkTagCount(tags, 'tags');
  const reserved = tags.find((tag) => !isOwnTag(tag));
  if (reserved !== undefined) throw invalidArgument(`tags: "${reserved}" has a prefix that is reserved for tasks`);
}

function startDelayOf({ delayMs, debounce }: DraftOptions): number {
  if (debounce === undefined) return delayOf(delayMs ?? 0, 'delayMs');
  checkDebounce(debounce, 'debounce');
  if (!debounce.key) throw invalidArgument('debounce.key: must be text, and not empty');
  if (delayMs !== undefined)
    throw invalidArgument('delayMs: cannot be combined with debounce, which has its own delay');
  return delayOf(debounce.ms, 'debounce.ms');
}

/** A later request with the same `id` would be dropped, although debouncing exists to run the latest. */
export function checkDebouncedId({ id, debounce }: DraftOptions): void {
  if (id !== undefined && debounce !== undefined)
    throw invalidArgument('id: cannot be combined with debounce, which needs a new run for each start; omit the id');
}

export function attemptsOf(attempts: unknown): number {
  if (typeof attempts === 'number' && Number.isSafeInteger(attempts) && attempts >= 1) return attempts;
  throw invalidArgument(`attempts: ${String(attempts)} is not a whole number of at least 1`);
}

/**
 * Defines a task: a typed function whose runs survive crashes, and each have a record. The starters and the workers
 * share the definition. See {@link FlotillaClient.task}.
 *
 * @example
 * const extract = defineTask('extract', { input: Doc, output: Text, tenant: (doc) => doc.tenant });
 */
export function defineTask<
  Input extends StandardSchema = StandardSchema,
  Output extends StandardSchema = StandardSchema,
  Signals extends SignalSchemas = SignalSchemas,
>(name: string, options: TaskOptions<Input, Output, Signals> = {}): TaskDefinition<Input, Output, Signals> {
  return new TaskDefinition(name, options);
}
