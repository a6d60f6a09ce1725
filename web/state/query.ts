import { useEffect, useRef, useState } from 'preact/hooks';
import { type ApiError, toApiError } from '../api/error.ts';
import { Store, useStore } from './store.ts';

export const POLL_MS = 2000;
export const SLOW_POLL_MS = 10_000;

export const pageVisible = new Store(!document.hidden);
document.addEventListener('visibilitychange', () => pageVisible.set(!document.hidden));

const revision = new Store(0);

/** Reloads every query on the page. */
export function refresh(): void {
  revision.set(revision.value + 1);
}

/** After a transient failure, both fields are set, so that the last data stays on the page. */
export interface Query<Data> {
  readonly data?: Data;
  readonly error?: ApiError;
}

/**
 * Loads data whenever `inputs` change, and retries transient failures. It reloads in the background at the interval
 * and when `version` changes.
 */
export function useQuery<Data>(
  inputs: readonly unknown[],
  load: (signal: AbortSignal, previous: Data | undefined) => Promise<Data>,
  intervalMs?: number,
  version?: number,
): Query<Data> {
  const key = JSON.stringify(inputs);
  const [state, setState] = useState<Query<Data> & { readonly key?: string }>({});
  const query = state.key === key ? state : {};
  const latest = useRef({ load, query });
  latest.current = { load, query };
  const currentRevision = useStore(revision);
  // biome-ignore lint/correctness/useExhaustiveDependencies: a new version or revision restarts the effect
  useEffect(() => {
    const controller = new AbortController();
    let timer: number | undefined;
    const poll = (delayMs: number): void => {
      timer = setTimeout(() => (pageVisible.value ? void run() : poll(POLL_MS)), delayMs);
    };
    const run = async (): Promise<void> => {
      const previous = latest.current.query.data;
      let next: Query<Data>;
      try {
        next = { data: await latest.current.load(controller.signal, previous) };
      } catch (cause) {
        const error = toApiError(cause);
        next = { error, data: error.isTransient ? previous : undefined };
      }
      if (controller.signal.aborted) return;
      setState({ key, ...next });
      if (next.error?.isTransient) poll(Math.max(POLL_MS, next.error.retryAfterMs));
      else if (intervalMs !== undefined && next.error?.status !== 403) poll(intervalMs);
    };
    void run();
    return () => {
      controller.abort();
      clearTimeout(timer);
    };
  }, [key, intervalMs, version, currentRevision]);
  return query;
}
