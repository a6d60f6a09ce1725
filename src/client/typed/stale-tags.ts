/** Finds the tags of a changed copy that were derived from its original's data. All other tags are the caller's. */
import { isDeepStrictEqual } from 'node:util';
import { nameOf } from '../options/tag-terms.js';
import type { TagValues } from '../options/tag-types.js';
import { warnOnce } from '../options/warnings.js';
import type { EventInput } from '../produce/event-input.js';
import type { Origin } from '../produce/typed-copy.js';
import { DRAFTS, type OriginalDraft, READ_EVENTS, RECENT_DRAFTS } from './originals.js';
import { tagsOf } from './tag-values.js';

type Input = EventInput & Origin & { readonly params?: unknown };

interface Kind {
  readonly template: { readonly text: string };
  readonly type: string | undefined;
  tagValuesOf(namespace: string, data: unknown): TagValues;
}

/** What the definition derives from the input. */
interface Derived {
  readonly values: TagValues;
  readonly tags: readonly string[];
}

export function staleTagsOf(input: Input, kind: Kind, derived: Derived): readonly string[] {
  const extra = input.tags?.filter((tag) => !derived.tags.includes(tag)) ?? [];
  if (extra.length === 0 || (input.template !== undefined && input.template !== kind.template.text)) return [];
  return (
    ofReadEvent(input, kind, extra) ??
    ofDraft(input, kind, derived, extra) ??
    ofUnknownOriginal(input, kind, derived, extra)
  );
}

function ofReadEvent(input: Input, kind: Kind, extra: readonly string[]): string[] | undefined {
  const original = READ_EVENTS.of(input.params);
  if (original === undefined || input.template === undefined) return undefined;
  let before: string[];
  try {
    before = tagsOf(kind.tagValuesOf(original.namespace, original.data), 'tags');
  } catch {
    // Reads do not run the function, so it may fail on the stored data.
    return undefined;
  }
  const unexplained = extra.filter((tag) => original.tags.includes(tag) && !before.includes(tag));
  // Either another writer chose these tags, or the data was modified in place.
  warnOfGuess(kind, 'with', replacedAmong(unexplained, original.tags, before));
  return extra.filter((tag) => before.includes(tag));
}

function ofDraft(input: Input, kind: Kind, derived: Derived, extra: readonly string[]): string[] | undefined {
  const [ofData, ofTags, ofMetadata] = [input.data, input.tags, input.metadata].map((part) => DRAFTS.of(part));
  if (ofData?.namespace === input.namespace && ofData.kind !== kind && ofData === ofTags) return [];
  const isUnchanged = [ofData, ofMetadata].some(
    (draft) => draft?.namespace === input.namespace && isDeepStrictEqual(draft.derivedTags, derived.tags),
  );
  const original = [ofTags, ofMetadata].find((draft) => draft !== undefined && isSpreadOf(draft, input, kind));
  const staleOf = ({ derivedTags, passedTags }: OriginalDraft): string[] =>
    extra.filter((tag) => derivedTags.includes(tag) && !passedTags.includes(tag));
  if (original === undefined) {
    if (isUnchanged || (ofTags && ofTags.template !== kind.template.text)) return [];
    // A literal with a type equals a copy whose type was replaced, or that was made field by field.
    if (ofTags && input.type !== undefined && input.template === undefined) warnOfGuess(kind, 'with', staleOf(ofTags));
    return undefined;
  }
  const stale = staleOf(original);
  const mayBeLiteral = input.template === undefined && ofData !== original && input.namespace !== original.namespace;
  if (original === ofTags && !isUnchanged && !mayBeLiteral) return stale;
  // The input combines two drafts, shares only its tags with one, or has both new data and a new list of tags.
  warnOfGuess(kind, isUnchanged ? 'with' : 'without', stale);
  return isUnchanged ? [] : stale;
}

function isSpreadOf({ template, type, version }: OriginalDraft, input: Input, kind: Kind): boolean {
  return template === kind.template.text && (version === 1 ? type === input.type : input.template === template);
}

/** After JSON or a clone, nothing shows whether the data or the tags were replaced. */
function ofUnknownOriginal(input: Input, kind: Kind, derived: Derived, extra: readonly string[]): string[] {
  const hasDefaultType = input.type === kind.type;
  const replaced = replacedAmong(extra, input.tags ?? [], derived.tags);
  if (input.template === undefined && !(input.timestamp === null && hasDefaultType)) {
    const stale = ofRecentDraft(input, kind, replaced);
    if (stale.length > 0) warnOfGuess(kind, 'without', stale);
    else if (hasDefaultType || input.timestamp !== undefined) warnOfGuess(kind, 'with', replaced);
    return stale;
  }
  const mayBeRemoved = (tag: string): boolean => {
    const name = nameOf(tag) ?? '';
    return Object.hasOwn(derived.values, name) && Array.isArray(derived.values[name] ?? []) && !replaced.includes(tag);
  };
  warnOfGuess(kind, 'with', extra.filter(mayBeRemoved));
  warnOfGuess(kind, 'without', replaced);
  return replaced;
}

/** A literal's tags must be stored, so a clone counts only if its original is known and has the same order of keys. */
function ofRecentDraft(input: Input, kind: Kind, replaced: readonly string[]): string[] {
  const draft = RECENT_DRAFTS.at(input.namespace);
  if (draft?.kind !== kind || draft.type !== input.type) return [];
  if (!Object.keys(input).join().includes('namespace,data,type')) return [];
  return replaced.filter((tag) => draft.derivedTags.includes(tag) && !draft.passedTags.includes(tag));
}

/** The tags that share their name with a derived tag that `all` lacks. */
function replacedAmong(tags: readonly string[], all: readonly string[], derived: readonly string[]): string[] {
  const names = derived.filter((tag) => !all.includes(tag)).map(nameOf);
  return tags.filter((tag) => names.includes(nameOf(tag)));
}

/** The message leaves out the value, which is often personal data. */
function warnOfGuess({ template }: Kind, outcome: 'with' | 'without', [tag]: readonly string[]): void {
  if (tag === undefined) return;
  warnOnce(
    'FLOTILLA_COPIED_TAGS',
    `a ${template.text} event is stored ${outcome} a "${nameOf(tag)}" tag that its data does not give, and that may ` +
      'come from a changed copy; create the event with event(), and pass the tags to keep in its options',
  );
}
