import { FlotillaError } from '../../base/index.ts';
import type { StreamContext } from '../context/dispatcher.ts';

const MAX_ATTEMPTS = 10;

/** A compare-and-set on a projection's epoch failed, so the change had no effect. */
export class ConcurrentChange extends FlotillaError {
  constructor(name: string) {
    super('NOT_READY', `projection "${name}" changed concurrently; try again`);
  }
}

/**
 * Retries an operator's change against the new epoch. A failing instance acquires and releases its lease for every
 * attempt, so conflicts are most likely when a projection needs repair.
 */
export function retryingConflicts<Context extends StreamContext, Request extends { readonly name: string }, Response>(
  change: (context: Context, request: Request) => Promise<Response>,
): typeof change {
  return async (context, request) => {
    const { projections } = context.stream;
    const created = projections.get(request.name)?.created;
    for (let attempt = 1; ; attempt++) {
      try {
        return await change(context, request);
      } catch (error) {
        if (!(error instanceof ConcurrentChange) || attempt === MAX_ATTEMPTS) throw error;
        // Do not retry if another projection has taken this name, because the change was not meant for it.
        if (projections.get(request.name)?.created !== created) throw error;
      }
    }
  };
}
