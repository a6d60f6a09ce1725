import { checkedGroupRate, type GroupRateLimit, invalidArgument } from '../../base/index.ts';
import {
  checkTagCount,
  checkTaskName,
  isOwnTag,
  JOB_TYPES,
  jsonBytes,
  type NewRunEvent,
  type RetryPolicy,
  runNamespace,
  TAGS,
  TASK_LIMITS,
  taskGlobs,
  taskNamespace,
  tooLarge,
  VALIDATED_KEY,
} from '../../tasks/index.ts';
import type { GroupOptions } from '../consumers/group-options.ts';
import { checkTexts } from '../options/arguments.ts';
import { optionsCheck } from '../options/option-check.ts';
import { isSchema, type SchemaOutput, type StandardSchema } from '../options/standard-schema.ts';
import { brand } from './brands.ts';
import { delayOf } from './errors.ts';
import { readValue, storedInput } from './values.ts';

export interface TaskOptions<Input extends StandardSchema, Output extends StandardSchema> {
  /** Validates the input when a run is started, and again in the worker. Default: any JSON. */
  readonly input?: Input | undefined;
  /** Validates the handler's result. An invalid one fails the run. Default: any value that a step may return. */
  readonly output?: Output | undefined;
  /** How often the handler, and each of its steps, may throw or time out before it has failed. Default: 5. */
  readonly attempts?: number | undefined;
  /** The first retry delay, which doubles up to 5 minutes. Jitter shortens each delay by up to half. Default: 1 s. */
  readonly backoffMs?: number | undefined;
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
  attempts: 'any',
  backoffMs: 'any',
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
> {
  static {
    brand(TaskDefinition, 'TaskDefinition');
  }

  readonly name: string;
  readonly input: Input | undefined;
  readonly output: Output | undefined;
  /** @internal */
  readonly policy: RetryPolicy;
  private readonly options: Omit<TaskOptions<StandardSchema, StandardSchema>, 'input' | 'output'>;

  /** @internal */
  constructor(name: string, options: TaskOptions<Input, Output>) {
    checkTaskName(name);
    checkTaskOptions(options);
    const { input, output, attempts = 5, backoffMs = 1000, tenant, perTenant, rateLimit } = options;
    for (const [field, schema] of Object.entries({ input, output }))
      if (schema !== undefined && !isSchema(schema)) throw invalidArgument(`${field}: must be a Standard Schema`);
    if (perTenant !== undefined) checkPerTenant(perTenant, 'perTenant');
    if (perTenant !== undefined && tenant === undefined) throw invalidArgument('perTenant: requires tenant');
    if (rateLimit !== undefined) checkedGroupRate(rateLimit);
    this.name = name;
    this.input = input;
    this.output = output;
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
    const { tenant, perTenant, rateLimit = null } = this.options;
    return { ...this.queue, rateLimit, fairness: tenant ? { by: { tag: TAGS.tenant }, ...perTenant } : null };
  }

  /** @internal Throws INVALID_ARGUMENT, which names `field` or an option. */
  startEvent(input: unknown, options: DraftOptions, field = 'input'): NewRunEvent {
    const { id, tags = [], priority = 0, debounce } = options;
    const stored = storedInput(input, field, this.input);
    if (jsonBytes(stored) > TASK_LIMITS.recordBytes) throw invalidArgument(tooLarge(field).message);
    checkTexts(tags, 'tags');
    checkTagCount(tags, 'tags');
    const reserved = tags.find((tag) => !isOwnTag(tag));
    if (reserved !== undefined) throw invalidArgument(`tags: "${reserved}" has a prefix that is reserved for tasks`);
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
>(name: string, options: TaskOptions<Input, Output> = {}): TaskDefinition<Input, Output> {
  return new TaskDefinition(name, options);
}
