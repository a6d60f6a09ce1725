import type { ComponentChildren, VNode } from 'preact';
import { useId, useState } from 'preact/hooks';
import type { Units } from './format.ts';

interface Labelled {
  readonly label: string;
  readonly name: string;
  readonly hint?: string;
}

interface TextProps extends Labelled {
  readonly defaultValue?: string;
  readonly placeholder?: string;
  readonly required?: boolean;
  readonly readOnly?: boolean;
}

type Control = (attributes: { id: string; name: string; 'aria-describedby'?: string }) => ComponentChildren;

export function Field({ label, name, hint, children }: Labelled & { children: Control }): VNode {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {children({ id, name, 'aria-describedby': hint && `${id}-hint` })}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

export function TextField({ label, name, hint, ...input }: TextProps & { autocomplete?: string }): VNode {
  return (
    <Field {...{ label, name, hint }}>
      {(control) => <input autocomplete="off" autocapitalize="off" spellcheck={false} {...control} {...input} />}
    </Field>
  );
}

export function PasswordField({ autocomplete, ...field }: Labelled & { autocomplete: string }): VNode {
  return (
    <Field {...field}>{(control) => <input type="password" required autocomplete={autocomplete} {...control} />}</Field>
  );
}

export function TextArea({ label, name, hint, ...input }: TextProps & { rows?: number }): VNode {
  return (
    <Field {...{ label, name, hint }}>
      {(control) => <textarea rows={2} spellcheck={false} {...control} {...input} />}
    </Field>
  );
}

interface SelectProps extends Labelled {
  /** The label of each value. The first option is the default. */
  readonly options: Readonly<Record<string, string>>;
  readonly onChange?: (value: string) => void;
}

export function SelectField({ options, onChange, ...field }: SelectProps): VNode {
  return (
    <Field {...field}>
      {(control) => (
        <select {...control} onChange={(event) => onChange?.(event.currentTarget.value)}>
          {Object.entries(options).map(([value, label]) => (
            <option key={value} value={value}>
              {label}
            </option>
          ))}
        </select>
      )}
    </Field>
  );
}

interface NumberProps extends Labelled {
  readonly initial?: number | null;
  readonly placeholder?: string;
  readonly units?: Units;
  readonly defaultUnit?: string;
}

export function NumberField({ initial, placeholder, units, defaultUnit, ...field }: NumberProps): VNode {
  // Start with a unit that divides the value exactly, so that saving an untouched field does not change it.
  const [start] = useState(() => {
    const size = units?.findLast(([name, each]) => (initial ? initial % each === 0 : name === defaultUnit))?.[1] ?? 1;
    return { amount: initial ? String(initial / size) : '', unit: String(size) };
  });
  const [unit, setUnit] = useState(start.unit);
  return (
    <Field {...field}>
      {(control) => (
        <div class="quantity">
          <input
            type="number"
            min={units ? 0 : 1}
            step={units ? 'any' : 1}
            placeholder={placeholder}
            defaultValue={start.amount}
            {...control}
          />
          {units && (
            <select
              name={field.name}
              aria-label={`${field.label} unit`}
              value={unit}
              onChange={(event) => setUnit(event.currentTarget.value)}
            >
              {units.map(([name, size]) => (
                <option key={name} value={size}>
                  {name}
                </option>
              ))}
            </select>
          )}
        </div>
      )}
    </Field>
  );
}

export function Checkbox({ label, ...input }: Omit<Labelled, 'hint'> & { defaultChecked?: boolean }): VNode {
  return (
    <label class="checkbox">
      <input type="checkbox" {...input} />
      {label}
    </label>
  );
}
