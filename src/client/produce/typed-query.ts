import type { NamedTagValues } from '../options/tag-types.ts';
import type { QueryItem } from '../read/filter-options.ts';
import type { AppendOptions } from './append-options.ts';

/** A query item whose tags may be given by name. */
interface TypedItem<TagName extends string> extends Omit<QueryItem, 'tags'> {
  readonly tags?: readonly string[] | NamedTagValues<TagName> | undefined;
}

export interface TypedQuery<TagName extends string = string> extends Omit<TypedItem<TagName>, 'templates'> {
  readonly anyOf?: readonly (QueryItem | TypedItem<TagName>)[] | undefined;
}

/** Like {@link AppendOptions}, with tags that may be given by name. */
export type TypedAppendOptions<TagName extends string = string> = AppendOptions | NamedTagOptions<TagName>;

interface NamedTagOptions<TagName extends string> extends Omit<AppendOptions, 'expectNone'> {
  /** See {@link AppendOptions.expectNone}. */
  readonly expectNone?: string | TypedItem<TagName> | readonly (string | TypedItem<TagName>)[] | undefined;
}
