import type { VNode } from 'preact';
import type { Filter } from '../api/types.ts';
import { Checkbox, TextArea } from '../ui/fields.tsx';
import type { Values } from '../ui/form.tsx';

const LISTED_TEMPLATES = 8;

/** The stored filter of a channel, consumer group or webhook. */
export function FilterSummary({ filter }: { filter: Partial<Filter> }): VNode {
  const { globs = [], subtrees = [], templates = [], exclude = [], ignoreCase } = filter;
  const { types = [], tags = [], anyOf = [], where = [] } = filter;
  const terms = [
    ...globs.filter((glob) => glob !== '/**/*' || globs.length > 1),
    ...subtrees.map((root) => `${root} and below`),
    ...(templates.length > LISTED_TEMPLATES ? [`${templates.length} templates`] : templates),
    ...exclude.map((glob) => `not ${glob}`),
    ...types.map((type) => `type ${type}`),
    ...tags.map((tag) => `tag ${tag}`),
    ...(anyOf.length === 0 ? [] : [`any of ${JSON.stringify(anyOf)}`]),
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
        <TextArea label="Tags" name="tags" placeholder="customer:7" />
      </div>
      <TextArea
        label="Field conditions"
        name="where"
        rows={1}
        placeholder="data.total >= 100"
        hint="Enter one glob, type, tag or condition per line. An empty filter selects all events."
      />
      <Checkbox label="Let the globs skip names that start with a dot" name="skipDotted" />
    </>
  );
}

export function filterOf(values: Values): Partial<Filter> {
  const given = ['globs', 'types', 'tags', 'where'].filter((name) => values.lines(name).length > 0);
  const terms = Object.fromEntries(given.map((name) => [name, values.lines(name)]));
  return values.checked('skipDotted') ? { ...terms, skipDotted: true } : terms;
}
