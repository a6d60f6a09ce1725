import type { VNode } from 'preact';
import { Icon, type IconName } from './icon.tsx';

export interface ButtonProps {
  readonly label: string;
  readonly icon?: IconName;
  readonly variant?: 'primary' | 'danger' | 'quiet' | 'icon-only';
  readonly disabled?: boolean;
}

export function Button({ label, icon, variant, ...rest }: ButtonProps & { onClick: (event: Event) => void }): VNode {
  return (
    <button type="button" class={`button ${variant ?? ''}`} {...rest}>
      {icon && <Icon name={icon} />}
      <span class={variant === 'icon-only' ? 'visually-hidden' : undefined}>{label}</span>
    </button>
  );
}

interface SegmentsProps<Option extends string> {
  readonly label: string;
  readonly options: readonly Option[];
  readonly value: Option;
  readonly onChange: (value: Option) => void;
}

export function Segments<Option extends string>({ label, options, value, onChange }: SegmentsProps<Option>): VNode {
  return (
    <fieldset class="segments" aria-label={label}>
      {options.map((option) => (
        <button key={option} type="button" aria-pressed={option === value} onClick={() => onChange(option)}>
          {option}
        </button>
      ))}
    </fieldset>
  );
}
