import type { VNode } from 'preact';
import type { Group } from '../api/types.ts';
import { Checkbox, NumberField } from '../ui/fields.tsx';
import type { Values } from '../ui/form.tsx';

type Limits = Pick<Group['settings'], 'rateLimit' | 'holdOnPark'>;

const SECOND_MS = 1000;
const PERIODS = [
  ['ms', 1],
  ['seconds', SECOND_MS],
  ['minutes', 60 * SECOND_MS],
  ['hours', 3600 * SECOND_MS],
] as const;

export function LimitFields({ rateLimit, holdOnPark = false }: Limits): VNode {
  return (
    <>
      <div class="field-row">
        <NumberField label="Rate limit" name="rateLimit" initial={rateLimit?.max} placeholder="No limit" />
        <NumberField label="Period" name="perMs" initial={rateLimit?.perMs ?? SECOND_MS} units={PERIODS} />
      </div>
      <Checkbox label="Hold a key while it has a parked event" name="holdOnPark" defaultChecked={holdOnPark} />
    </>
  );
}

export function limitsOf(values: Values): { rateLimit: NonNullable<Limits['rateLimit']> | null; holdOnPark: boolean } {
  const max = values.number('rateLimit');
  const perMs = values.number('perMs');
  const holdOnPark = values.checked('holdOnPark');
  if (max === undefined) return { rateLimit: null, holdOnPark };
  if (perMs === undefined) throw new Error('A rate limit needs a period.');
  return { rateLimit: { max, perMs }, holdOnPark };
}
