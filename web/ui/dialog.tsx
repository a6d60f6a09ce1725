import type { ComponentChildren, VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { toApiError } from '../api/error.js';
import { refresh } from '../state/query.js';
import { Button, type ButtonProps } from './button.js';
import { notify } from './feedback.js';
import { Form, type Values } from './form.js';

interface DialogProps {
  readonly title: string;
  readonly isDrawer?: boolean;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

/** The native element traps the focus, restores it, and closes on Escape. */
export function Dialog({ title, isDrawer, onClose, children }: DialogProps): VNode {
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    dialog?.querySelector<HTMLElement>('input:not([readonly]), select, textarea')?.focus();
    return () => dialog?.close();
  }, []);
  return (
    <dialog
      ref={ref}
      class={isDrawer ? 'drawer' : 'modal'}
      closedby={isDrawer ? 'any' : 'closerequest'}
      aria-label={title}
      onCancel={onClose}
    >
      <header>
        <h2>{title}</h2>
        <Button label="Close" icon="close" variant="icon-only" onClick={onClose} />
      </header>
      <div class="dialog-body">{children}</div>
    </dialog>
  );
}

interface FormButtonProps extends ButtonProps {
  readonly title?: string;
  readonly submit?: string;
  readonly canSubmit?: boolean;
  /**
   * Submits the form. A string result closes the dialog and appears as a notification. An element replaces the form.
   */
  readonly run: (values: Values) => Promise<string | VNode>;
  readonly footer?: ComponentChildren;
  readonly children: ComponentChildren;
}

/** A button that opens a form in a dialog. */
export function FormButton({ title, submit, canSubmit, run, footer, children, ...button }: FormButtonProps): VNode {
  const [state, setState] = useState<'closed' | 'form' | VNode>('closed');
  const close = (): void => setState('closed');
  const onSubmit = async (values: Values): Promise<void> => {
    const result = await run(values).finally(refresh);
    if (typeof result === 'string') notify(result);
    setState(typeof result === 'string' ? 'closed' : result);
  };
  return (
    <>
      <Button {...button} onClick={() => setState('form')} />
      {state !== 'closed' && (
        <Dialog title={title ?? button.label} onClose={close}>
          {state === 'form' ? (
            <Form
              submit={submit ?? button.label}
              canSubmit={canSubmit}
              isDangerous={button.variant === 'danger'}
              onSubmit={onSubmit}
              footer={footer ?? <Button label="Cancel" onClick={close} />}
            >
              {children}
            </Form>
          ) : (
            <>
              {state}
              <footer class="actions">
                <Button label="Done" variant="primary" onClick={close} />
              </footer>
            </>
          )}
        </Dialog>
      )}
    </>
  );
}

/** A button for a change that needs no confirmation. `run` resolves with the notification. */
export function ActionButton({ run, ...button }: ButtonProps & { run: () => Promise<string> }): VNode {
  const isBusy = useRef(false);
  const act = async (): Promise<void> => {
    if (isBusy.current) return;
    isBusy.current = true;
    await run().then(notify, (error) => notify(toApiError(error).message, 'warning'));
    isBusy.current = false;
    refresh();
  };
  return <Button {...button} onClick={() => void act()} />;
}
