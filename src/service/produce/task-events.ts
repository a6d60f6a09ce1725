/** Checks the events of tasks. Any program with `append` can send them, and workers trust what the log contains. */
import { type Caller, FlotillaError, invalidArgument } from '../../base/index.ts';
import { type BodyReader, hasNamespaceBelow, openBody } from '../../codecs/index.ts';
import { excerpt } from '../../event/index.ts';
import {
  checkTagCount,
  isTaskName,
  isTaskNamespace,
  PARENT_KEY,
  RECORD_TYPES,
  runIdOf,
  TASKS_PATH,
  taskNamespace,
} from '../../tasks/index.ts';
import { isPermitted, mayReadAll, namespacesFor, uncounted } from '../context/authorize.ts';

const PUBLIC_TYPES: readonly unknown[] = ['start', 'signal', 'cancel'];
const OWN_TYPES: readonly unknown[] = [...RECORD_TYPES, 'step', 'base', 'watch', 'admit'];

/** Refuses a start, signal or cancellation that could not reach a run. */
export function checkTaskEvents(body: Uint8Array): void {
  if (!hasNamespaceBelow(body, TASKS_PATH)) return;
  const events = openBody(body);
  for (const at of positionsOfTasks(events)) {
    const namespace = events.namespaceOf(at);
    const type = events.typeOf(at);
    if (!PUBLIC_TYPES.includes(type)) continue;
    const [task = ''] = namespace.slice(TASKS_PATH.length).split('/', 1);
    const isRun = namespace === taskNamespace(task) ? type === 'start' : runIdOf(task, { id: '', namespace });
    if (!isTaskName(task) || !isRun)
      throw invalidArgument(
        `events[${at}].namespace: ${excerpt(namespace)} names no run; ` +
          `use ${TASKS_PATH}TASK/ID, and percent-encode the id`,
      );
    if (type !== 'cancel') checkTagCount(events.tagsOf(at) ?? [], `events[${at}].tags`);
    if (type === 'signal' && !isSignal(events.dataOf(at)))
      throw invalidArgument(
        `events[${at}].data: a signal must be JSON such as {"name":"approval","value":true}, and any "id" must be text`,
      );
  }
}

/**
 * Only a caller that may read a run can write its record, so a starter cannot forge results. Parents and children
 * write to each other only in a batch that also has such a write.
 */
export function authorizeTaskEvents(caller: Caller, stream: string, body: Uint8Array): void {
  if (mayReadAll(caller, stream) || !hasNamespaceBelow(body, TASKS_PATH)) return;
  const readable = isPermitted(caller, 'read', stream) ? namespacesFor(uncounted(caller), 'read', stream) : undefined;
  const events = openBody(body);
  const positions = positionsOfTasks(events);
  const own = positions.filter((at) => OWN_TYPES.includes(events.typeOf(at)));
  const isFamily = (at: number): boolean => events.typeOf(at) === 'child' || !!events.metadataOf(at)?.has(PARENT_KEY);
  const denied =
    own.length > 0 ? own.find((at) => !readable?.matches(events.namespaceOf(at))) : positions.find(isFamily);
  if (denied !== undefined)
    throw new FlotillaError(
      'PERMISSION_DENIED',
      `events[${denied}]: ${caller.principal} may only start, signal or cancel ` +
        `${excerpt(events.namespaceOf(denied))}; a worker also needs the read permission`,
    );
}

function positionsOfTasks(events: BodyReader): number[] {
  return Array.from({ length: events.count }, (_, at) => at).filter((at) => isTaskNamespace(events.namespaceOf(at)));
}

function isSignal(data: Uint8Array): boolean {
  try {
    const { name, id = name } = JSON.parse(new TextDecoder().decode(data));
    return typeof name === 'string' && typeof id === 'string' && id !== '';
  } catch {
    return false;
  }
}
