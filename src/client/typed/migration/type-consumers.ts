import { FlotillaError } from '../../../base/index.js';
import { mayMatchTemplate } from '../../../event/index.js';
import type { FilterInfo } from '../../read/filter-options.js';
import type { UntypedClient } from '../untyped-client.js';
import type { KindSurvey } from './kind-survey.js';
import type { MigrationProblem } from './migration-report.js';

type Consumer = FilterInfo & { readonly name: string };

/** Finds the stored filters that would stop receiving a kind of event because its type changes. */
export async function typeProblems(
  client: UntypedClient,
  surveys: readonly KindSurvey[],
  signal: AbortSignal | undefined,
): Promise<MigrationProblem[]> {
  const changes = surveys.flatMap(({ standing, recorded, description: { template, type } }) =>
    standing === 'new' && recorded?.type && recorded.type !== type ? [{ template, from: recorded.type, to: type }] : [],
  );
  if (changes.length === 0) return [];
  const lists: Record<string, readonly Consumer[]> = {
    'consumer group': await client.groups({ signal }).catch(noneIfDenied),
    projection: await client.projections({ signal }).catch(noneIfDenied),
    channel: await client.channels({ signal }).catch(noneIfDenied),
    webhook: await client.webhooks({ signal }).catch(noneIfDenied),
  };
  return changes.flatMap(({ template, from, to }) => {
    const loses = ({ glob, type, anyOf = [] }: Consumer): boolean => {
      const types = [...type, ...anyOf.flatMap((item) => item.types ?? [])];
      const mayMatch = glob.length === 0 || glob.some((each) => mayMatchTemplate(each, template));
      return mayMatch && types.includes(from) && !types.includes(to);
    };
    const names = Object.entries(lists).flatMap(([what, list]) =>
      list.filter(loses).map(({ name }) => `the ${what} "${name}"`),
    );
    const message =
      `${template}: new events would no longer have the type "${from}", and so would not reach ${names.join(', ')}; ` +
      'keep the type, or add the new one to each filter first';
    return names.length === 0 ? [] : [{ code: 'TYPE_IN_USE', template, message }];
  });
}

/** A dry run needs only `read`, which does not allow listing webhooks. */
function noneIfDenied(error: unknown): [] {
  if (error instanceof FlotillaError && error.code === 'PERMISSION_DENIED') return [];
  throw error;
}
