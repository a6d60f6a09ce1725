import type { RecordedDefinition, RecordedTag } from '../../src/client/index.ts';
import { parseEventId } from '../../src/event/index.ts';
import { tableOf } from '../io/output.ts';

export function definitionsTable(definitions: readonly RecordedDefinition[]): string {
  const rows = definitions.map(({ template, version, type, orderBy, tags }) => [
    template,
    String(version),
    type || '-',
    orderBy || 'namespace',
    tags.map(tagText).join(', ') || '-',
  ]);
  return tableOf([['TEMPLATE', 'VERSION', 'TYPE', 'ORDER BY', 'TAGS'], ...rows]);
}

function tagText({ name, completeThrough, pending, removed }: RecordedTag): string {
  if (removed) return `${name} (no longer derived)`;
  if (pending) return `${name} (being added)`;
  if (completeThrough === '') return name;
  const { counter, actor } = parseEventId(completeThrough, 'completeThrough');
  return `${name} (complete through ${counter}.${actor})`;
}
