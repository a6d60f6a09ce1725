import { isPromise } from 'node:util/types';
import { messageOf } from '../../base/index.ts';
import { warnOnce } from './warnings.ts';

/**
 * Takes the result of an application's callback that is not awaited, whose rejection would otherwise end the process.
 * Other thenables are left alone, because `then` would start a lazy one, such as a query builder.
 */
export function warnIfRejected(option: string, result: unknown): void {
  if (!isPromise(result)) return;
  result.catch((error: unknown) => warnOnce('FLOTILLA_CALLBACK_FAILED', `${option} failed: ${messageOf(error)}`));
}
