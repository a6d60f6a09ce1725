import type { ComponentChildren, VNode } from 'preact';
import { useEffect } from 'preact/hooks';
import { connected } from '../api/client.js';
import type { Query } from '../state/query.js';
import { Store, useStore } from '../state/store.js';
import { Icon, type IconName } from './icon.js';
import type { Tone } from './layout.js';

export function Banner({ tone, children }: { tone: Tone; children: ComponentChildren }): VNode {
  return (
    <div class={`banner ${tone}`} role={tone === 'bad' ? 'alert' : 'status'}>
      <Icon name="warning" />
      <div>{children}</div>
    </div>
  );
}

export function Empty({
  icon,
  title,
  children,
}: {
  icon?: IconName;
  title: string;
  children?: ComponentChildren;
}): VNode {
  return (
    <div class="empty">
      {icon && <Icon name={icon} />}
      <strong>{title}</strong>
      {children}
    </div>
  );
}

/** Shows a query's loading state, error and data. */
export function Loaded<Data>({
  query,
  children,
}: {
  query: Query<Data>;
  children: (data: Data) => ComponentChildren;
}): VNode {
  const { data, error } = query;
  // A lost connection has one banner for the whole page.
  const shownError = useStore(connected) ? error : undefined;
  return (
    <>
      {shownError && (
        <Banner tone="bad">
          {shownError.message}
          {shownError.isTransient && ' (retrying)'}
        </Banner>
      )}
      {data !== undefined && children(data)}
      {data === undefined && !shownError && <div class="loading" role="status" aria-label="Loading" />}
    </>
  );
}

const TOAST_MS = 6000;
const toast = new Store<{ readonly text: string; readonly icon: IconName } | undefined>(undefined);

export function notify(text: string, icon: IconName = 'check'): void {
  toast.set({ text, icon });
}

export function Toast(): VNode {
  const shown = useStore(toast);
  useEffect(() => {
    const timer = shown && setTimeout(() => toast.set(undefined), TOAST_MS);
    return () => clearTimeout(timer);
  }, [shown]);
  return (
    <div role="status">
      {shown && (
        <p class="toast">
          <Icon name={shown.icon} />
          {shown.text}
        </p>
      )}
    </div>
  );
}
