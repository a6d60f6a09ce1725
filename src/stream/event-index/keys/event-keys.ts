import { type Event, NO_TAGS } from '../../../event/index.ts';
import { componentKeysOf, UNLISTED_COMPONENTS } from './component-keys.ts';
import { counterKey, KEY_KINDS, keyOf, tagKey, typeHashOf, typeKey, UNLISTED_TAGS } from './keys.ts';
import { suffixOfTags } from './tag-names.ts';
import { templateKeyOf } from './template-keys.ts';

/** Every key that may list an event, apart from its id page and link keys. The event must not have its added tags. */
export function keysOfEvent({ namespace, type = '', tags = NO_TAGS, parentId }: Event): string[] {
  const typeHash = typeHashOf(type);
  const keys = [keyOf(namespace), UNLISTED_COMPONENTS, UNLISTED_TAGS, ...tags.map((tag) => tagKey(tag, typeHash))];
  for (const suffix of ['', suffixOfTags(tags)])
    keys.push(typeKey(typeHash) + suffix, ...componentKeysOf(namespace, suffix));
  const template = templateKeyOf(namespace);
  if (template !== undefined) keys.push(template);
  if (parentId) keys.push(counterKey(KEY_KINDS.parent, parentId.counter));
  return [...new Set(keys)];
}
