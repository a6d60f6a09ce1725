import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import { toApiError } from '../api/error.ts';
import { addNotice } from '../api/notices.ts';
import { Banner } from './feedback.tsx';

/** The values of a form, by field name. */
export class Values {
  private readonly data: FormData;

  constructor(form: HTMLFormElement) {
    this.data = new FormData(form);
  }

  text(name: string): string {
    return this.all(name)[0] ?? '';
  }

  optional(name: string): string | undefined {
    return this.text(name).trim() || undefined;
  }

  /** An event id, without the spaces that pasting adds. It becomes part of a path, so it cannot be empty or dots. */
  id(name: string): string {
    const id = this.text(name).trim();
    if (!/^\d/.test(id)) throw new Error(`"${id}" is not an event id. Enter one such as 12345.1.`);
    return id;
  }

  all(name: string): string[] {
    return this.data.getAll(name).map(String);
  }

  checked(name: string): boolean {
    return this.data.has(name);
  }

  lines(name: string): string[] {
    return this.text(name)
      .split('\n')
      .map((line) => line.trim())
      .filter(Boolean);
  }

  /** Lines of the form `name: value`. Undefined if there are none. */
  pairs(name: string): Record<string, string> | undefined {
    const pairs = this.lines(name).map((line, index) => {
      const colon = line.indexOf(':');
      if (colon < 1) throw new Error(`${name}: line ${index + 1} must have the form "name: value"`);
      return [line.slice(0, colon).trim(), line.slice(colon + 1).trim()];
    });
    return pairs.length === 0 ? undefined : Object.fromEntries(pairs);
  }

  /** A number, multiplied by its unit if the field has one. */
  number(name: string): number | undefined {
    const [amount, unit = 1] = this.all(name);
    return amount ? Math.round(Number(amount) * Number(unit)) : undefined;
  }

  json(name: string): unknown {
    try {
      return JSON.parse(this.text(name));
    } catch (cause) {
      throw new Error(`${name}: invalid JSON: ${toApiError(cause).message}`, { cause });
    }
  }
}

interface FormProps {
  readonly submit: string;
  readonly canSubmit?: boolean;
  readonly isDangerous?: boolean;
  readonly onSubmit: (values: Values) => Promise<void>;
  readonly footer?: ComponentChildren;
  readonly children: ComponentChildren;
}

/** If the submission fails, the form keeps its values and shows the error. */
export function Form({ submit, canSubmit = true, isDangerous, onSubmit, footer, children }: FormProps): VNode {
  const [state, setState] = useState<'idle' | 'busy' | Error>('idle');
  return (
    <form
      class="form"
      onSubmit={(event) => {
        event.preventDefault();
        if (state === 'busy') return;
        setState('busy');
        const form = event.currentTarget;
        onSubmit(new Values(form)).then(
          () => setState('idle'),
          // The user may have closed the dialog meanwhile.
          (error) => (form.isConnected ? setState(toApiError(error)) : addNotice('bad', toApiError(error).message)),
        );
      }}
    >
      {children}
      {state instanceof Error && <Banner tone="bad">{state.message}</Banner>}
      <footer class="actions">
        {footer}
        <button
          type="submit"
          class={`button primary ${isDangerous ? 'danger' : ''}`}
          disabled={!canSubmit}
          aria-busy={state === 'busy'}
        >
          {submit}
        </button>
      </footer>
    </form>
  );
}
