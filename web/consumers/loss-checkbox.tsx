import type { VNode } from 'preact';
import { Checkbox } from '../ui/fields.tsx';
import type { Values } from '../ui/form.tsx';

/** Without this confirmation, the server refuses a change after which retention would delete unfinished jobs. */
export function LossCheckbox(): VNode {
  return <Checkbox label="Let retention delete unfinished jobs (dropUnfinished)" name="dropUnfinished" />;
}

export function lossOf(values: Values): { dropUnfinished?: boolean } {
  return values.checked('dropUnfinished') ? { dropUnfinished: true } : {};
}
