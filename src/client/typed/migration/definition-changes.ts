import type { proto } from '../../../codecs/index.ts';
import { globOfTemplate } from '../../../event/index.ts';
import type { EventKind } from '../event-kind.ts';
import { hashOf, schemaHashOf } from './fingerprints.ts';
import type { MigrationChange } from './migration-report.ts';

/** The parts of a definition that do not depend on stored events. */
export type Description = Omit<proto.Definition, 'tags' | 'checkedThrough' | 'sampleIds' | 'invalidIds'>;

export function describe(kind: EventKind): Description {
  const { template, versions, orderKey = '', type = '' } = kind;
  const fields = {
    template: template.text,
    version: versions.current,
    compatibleSince: versions.compatibleSince,
    type,
    orderBy: typeof orderKey === 'string' ? orderKey : orderKey.tag,
    schemaHash: schemaHashOf(kind.schema),
  };
  const tagsVersion = kind.tagsVersion > 1 ? [kind.tagsVersion] : [];
  return { fingerprints: [hashOf([fields, kind.hasTags, ...kind.knownTags, ...tagsVersion])], ...fields };
}

/** How a definition relates to the recorded one. `earlier` belongs to a release that has been superseded. */
export type Standing = 'new' | 'current' | 'earlier';

export function standingOf({ version, fingerprints }: Description, recorded: Description | undefined): Standing {
  if (recorded === undefined) return 'new';
  const age = recorded.fingerprints.indexOf(fingerprints[0] ?? '');
  if (age > 0 || version < recorded.version) return 'earlier';
  return age === 0 ? 'current' : 'new';
}

export function changesBetween(before: Description | undefined, after: Description): MigrationChange[] {
  const { template } = after;
  if (before === undefined) return [{ code: 'DEFINITION_ADDED', template, message: `${template}: new definition` }];
  const changes: MigrationChange[] = [];
  const compare = (code: MigrationChange['code'], what: string, textOf: (each: Description) => string): void => {
    const from = textOf(before);
    const to = textOf(after);
    if (from !== to) changes.push({ code, template, message: `${template}: ${what} changes from ${from} to ${to}` });
  };
  compare('TEMPLATE_CHANGED', 'the template', (each) => each.template);
  compare('VERSION_CHANGED', 'the version', ({ version, compatibleSince }) =>
    compatibleSince < version ? `${version} (compatible since ${compatibleSince})` : String(version),
  );
  compare('TYPE_CHANGED', 'the type of new events', ({ type }) => (type === '' ? 'none' : `"${type}"`));
  if (globOfTemplate(before.orderBy) !== globOfTemplate(after.orderBy))
    compare('ORDER_CHANGED', 'orderBy', ({ orderBy }) =>
      orderBy.endsWith(':') ? `the tag "${orderBy.slice(0, -1)}"` : orderBy || 'the namespace',
    );
  if (before.version === after.version && before.schemaHash !== after.schemaHash)
    changes.push({
      code: 'SCHEMA_CHANGED',
      template,
      message: `${template}: the schema of version ${after.version} changes`,
    });
  return changes;
}
