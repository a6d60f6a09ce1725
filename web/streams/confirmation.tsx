import type { VNode } from 'preact';
import { useEffect } from 'preact/hooks';
import { Field } from '../ui/fields.tsx';

/** Asks for the stream's name before a permanent change. */
export function Confirmation({ onType }: { onType: (text: string) => void }): VNode {
  // Closing the dialog withdraws the confirmation.
  useEffect(() => () => onType(''), [onType]);
  return (
    <Field label="Type the stream's name to confirm" name="confirmation">
      {(control) => (
        <input {...control} required autocomplete="off" onInput={(event) => onType(event.currentTarget.value)} />
      )}
    </Field>
  );
}
