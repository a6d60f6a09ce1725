import type { VNode } from 'preact';
import type { Filter } from '../api/types.js';
import { TextArea } from '../ui/fields.js';
import type { Values } from '../ui/form.js';

/** The stored filter of a channel, consumer group or webhook. */
export function FilterSummary({ filter: { globs, exclude, types, where, ignoreCase } }: { filter: Filter }): VNode {
  const terms = [
    ...globs.filter((glob) => glob !== '/**/*' || globs.length > 1),
    ...exclude.map((glob) => `not ${glob}`),
    ...types.map((type) => `type ${type}`),
    ...where,
    ...(ignoreCase ? ['ignore case'] : []),
  ];
  if (terms.length === 0) return <span class="muted">All events</span>;
  return (
    <span class="chips">
      {terms.map((term) => (
        <code key={term}>{term}</code>
      ))}
    </span>
  );
}

export function FilterFields(): VNode {
  return (
    <>
      <div class="field-row">
        <TextArea label="Namespace globs" name="globs" placeholder="/orders/**" />
        <TextArea label="Types" name="types" placeholder="paid" />
      </div>
      <TextArea
        label="Field conditions"
        name="where"
        rows={1}
        placeholder="data.total >= 100"
        hint="Enter one glob, type or condition per line. An empty filter selects all events."
      />
    </>
  );
}

export function filterOf(values: Values): Partial<Filter> {
  return { globs: values.lines('globs'), types: values.lines('types'), where: values.lines('where') };
}
