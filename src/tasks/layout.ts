/** The names under which a task stores its runs. Programs in other languages rely on them, so they are permanent. */
import { invalidArgument } from '../base/index.ts';

export const TASKS_ROOT = '/_tasks';
export const TASKS_PATH = `${TASKS_ROOT}/`;
const DUE_ROOT = '/$due';
const GROUP_PREFIX = 'task.';

export const TASK_LIMITS = {
  /** With the prefix of its consumer group, a name has the 50 characters that a consumer group allows. */
  nameLength: 45,
  /** Percent-encoded, so that the namespace of a run's due copies stays within 1,024 bytes. */
  idLength: 900,
  stepNameLength: 200,
  /** One event by default, less the room for the errors that report a passed limit. */
  valueBytes: 1024 * 1024 - 48 * 1024,
  /** Every wake reads the whole record. */
  recordBytes: 64 * 1024 * 1024,
  errors: 5,
  errorLength: 1000,
  /** The cancellations of all open children share one batch with their parent's end. */
  openChildren: 50_000,
  /** The values of `progress()` that a worker holds for one run until it can store them. */
  unstoredProgress: 250_000,
  /** Crashes in a row that record no step, as when the input exhausts the worker's memory. */
  crashes: 10,
  /** An event has at most 128, and the library adds its own. */
  tags: 120,
  priority: 3,
  page: 100,
  pageMax: 1000,
} as const;

/** Events from outside the handler, which the run's next record absorbs. */
export const MESSAGE_TYPES = ['signal', 'child', 'cancel'] as const;
/** The events that the task's consumer group delivers. */
export const JOB_TYPES = ['start', 'wait', ...MESSAGE_TYPES] as const;
/** Events that contain a run's whole record, or that say where it is. */
export const RECORD_TYPES = ['began', 'wait', 'end'] as const;
/** Any of these takes a run away from the worker that has claimed it. */
export const FENCE_TYPES = [...RECORD_TYPES, 'cancel'] as const;

export const TAGS = {
  tenant: 'task-tenant:',
  priority: 'task-priority:',
  ended: 'task-ended:',
  debounce: 'task-debounce:',
  admitted: 'task-admitted:',
  watch: 'task-watch:',
  base: 'task-base:',
  signal: 'task-signal:',
} as const;

/** The metadata of a child's `start`, with a {@link ParentLink} as JSON. */
export const PARENT_KEY = 'task-parent';

/** The metadata of a `start` whose starter has applied the task's schema to the input. */
export const VALIDATED_KEY = 'task-validated';
/** The metadata of a `start` with a delay in milliseconds that is too long for one timer. */
export const DELAY_KEY = 'task-delay';

export interface RunName {
  readonly task: string;
  readonly id: string;
}

export interface ParentLink extends RunName {
  /** The parent's tenant and priority, under which its `child` job is queued. */
  readonly tags: readonly string[];
}

/** Any program with `append` can write a start, so a link that names no run counts as none. */
export function parentOf(metadata: ReadonlyMap<string, string> | undefined): ParentLink | undefined {
  try {
    const { task, id, tags } = JSON.parse(metadata?.get(PARENT_KEY) ?? '{}');
    if (task === undefined) return undefined;
    checkTaskName(task);
    runNamespace({ task, id });
    return { task, id, tags: queueTags(tags) };
  } catch {
    return undefined;
  }
}

export function isTaskName(name: unknown): name is string {
  return typeof name === 'string' && name.length <= TASK_LIMITS.nameLength && /^[\w-]+$/.test(name);
}

export function checkTaskName(name: unknown): asserts name is string {
  if (isTaskName(name)) return;
  const rule = `use 1 to ${TASK_LIMITS.nameLength} of a-z, A-Z, 0-9, "_" and "-"`;
  throw invalidArgument(`name: ${JSON.stringify(name)} is not a task name; ${rule}`);
}

export function groupOfTask(task: string): string {
  return GROUP_PREFIX + task;
}

/** Undefined for a consumer group that is not named like a task's. */
export function taskOfGroup(group: string): string | undefined {
  return group.startsWith(GROUP_PREFIX) ? group.slice(GROUP_PREFIX.length) : undefined;
}

/** A `start` in this namespace has no id yet, so its event's id becomes that of the run. */
export function taskNamespace(task: string): string {
  return `${TASKS_ROOT}/${task}`;
}

export function taskGlobs(task: string): string[] {
  return [taskNamespace(task), `${taskNamespace(task)}/*`];
}

/** The result has no wildcard and no leading dot, so it is also the glob of exactly this run. */
export function runNamespace({ task, id }: RunName): string {
  if (typeof id !== 'string' || id === '' || !id.isWellFormed())
    throw invalidArgument('id: must be text, and not empty');
  const encoded = encodeURIComponent(id).replaceAll('*', '%2A').replace(/^\./, '%2E');
  if (encoded.length <= TASK_LIMITS.idLength) return `${taskNamespace(task)}/${encoded}`;
  throw invalidArgument(
    `id: has ${encoded.length} characters once percent-encoded; the limit is ${TASK_LIMITS.idLength}`,
  );
}

/** Adds the copies that the node appends when timers are due. Retention may leave only those. */
export function withDueCopies(globs: readonly string[]): string[] {
  return [...globs, ...globs.map((glob) => DUE_ROOT + glob)];
}

/** Whether an event belongs to some task, as an original or as a due copy. */
export function isTaskNamespace(namespace: string): boolean {
  return namespace.startsWith(TASKS_PATH, namespace.startsWith(DUE_ROOT) ? DUE_ROOT.length : 0);
}

export function isDueCopy({ namespace }: { readonly namespace: string }): boolean {
  return namespace.startsWith(DUE_ROOT);
}

interface Located {
  readonly id: string;
  readonly namespace: string;
  readonly parentId?: string | undefined;
}

/** A due copy stands for its original, which is its parent. */
export function originalId(event: Located): string {
  return isDueCopy(event) ? (event.parentId ?? event.id) : event.id;
}

/** Undefined if the namespace is not the encoding of any id, so that no call could name the run. */
export function runIdOf(task: string, event: Located): string | undefined {
  const namespace = event.namespace.slice(isDueCopy(event) ? DUE_ROOT.length : 0);
  if (namespace === taskNamespace(task)) return originalId(event);
  try {
    const id = decodeURIComponent(namespace.slice(taskNamespace(task).length + 1));
    return runNamespace({ task, id }) === namespace ? id : undefined;
  } catch {
    return undefined;
  }
}

export function tagValue(tags: readonly string[], prefix: string): string | undefined {
  return tags.find((tag) => tag.startsWith(prefix))?.slice(prefix.length);
}

export function isOwnTag(tag: string): boolean {
  return !Object.values(TAGS).some((prefix) => tag.startsWith(prefix));
}

/** Throws INVALID_ARGUMENT if the events of a run would have no room for the tags of the library. */
export function checkTagCount(tags: readonly string[], field: string): void {
  const count = tags.length > TASK_LIMITS.tags ? new Set(tags.filter(isOwnTag)).size : tags.length;
  if (count > TASK_LIMITS.tags)
    throw invalidArgument(`${field}: ${count} tags exceed a run's limit of ${TASK_LIMITS.tags}`);
}

/** The tags that decide a job's turn. Unlike the application's, they identify nobody whose data may be erased. */
export function queueTags(tags: readonly string[]): string[] {
  return tags.filter((tag) => tag.startsWith(TAGS.tenant) || tag.startsWith(TAGS.priority));
}
