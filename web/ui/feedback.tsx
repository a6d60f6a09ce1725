import type { ComponentChildren, VNode } from 'preact';
import { connected } from '../api/client.ts';
import { clearNotices, notices } from '../api/notices.ts';
import type { Query } from '../state/query.ts';
import { Store, useStore } from '../state/store.ts';
import { Button } from './button.tsx';
import { Icon, type IconName } from './icon.tsx';
import type { Tone } from './layout.tsx';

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
      {children && <div>{children}</div>}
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
const toast = new Store<{ readonly text: string } | undefined>(undefined);
let toastTimer: number | undefined;

/** Confirms an action. */
export function notify(text: string): void {
  toast.set({ text });
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => toast.set(undefined), TOAST_MS);
}

/** The ids of the open dialogs. The last one is on top, and makes the rest of the page inert. */
export const openDialogs = new Store<readonly string[]>([]);

/** The results of actions. The page and every dialog have this element, and only the one on top shows them. */
export function Messages({ dialog }: { dialog?: string }): VNode {
  const isOnTop = useStore(openDialogs).at(-1) === dialog;
  const confirmation = useStore(toast);
  const shown = useStore(notices);
  return (
    <>
      {isOnTop && shown.length > 0 && (
        <div class="notices">
          <div>
            {shown.map(({ tone, text }) => (
              <Banner key={text} tone={tone}>
                {text}
              </Banner>
            ))}
          </div>
          <Button label="Dismiss" icon="close" variant="icon-only" onClick={clearNotices} />
        </div>
      )}
      <div class="toast-region" role="status">
        {isOnTop && confirmation && (
          <p class="toast">
            <Icon name="check" />
            {confirmation.text}
          </p>
        )}
      </div>
    </>
  );
}
