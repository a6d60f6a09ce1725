import type { VNode } from 'preact';
import { href, useRoute } from '../state/route.ts';
import { entityOf } from './entity.ts';
import { EventAnchor } from './event-anchor.tsx';

/** Namespaces longer than this may need to be shortened. */
const SHORT_LENGTH = 20;

/** A namespace that links to its entity's timeline. If space is short, it keeps its last component. */
export function Namespace({ name }: { name: string }): VNode | null {
  const [, stream = ''] = useRoute().segments;
  if (name === '') return null;
  const cut = name.length > SHORT_LENGTH ? name.lastIndexOf('/') : -1;
  return (
    <EventAnchor class="namespace-link" href={timelineHref(stream, entityOf(name))} title={name}>
      {cut > 0 && <span class="clip">{name.slice(0, cut)}</span>}
      <span class="clip">{cut > 0 ? name.slice(cut) : name}</span>
    </EventAnchor>
  );
}

export function timelineHref(stream: string, entity: string): string {
  return href(['streams', stream, 'events'], { timeline: entity });
}
