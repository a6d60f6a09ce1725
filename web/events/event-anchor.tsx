import type { ComponentChildren, VNode } from 'preact';
import { useRights } from '../access/session.ts';
import { useRoute } from '../state/route.ts';

interface Props {
  readonly href: string;
  readonly class: string;
  readonly title?: string;
  readonly children: ComponentChildren;
}

/** A link to events of the current stream. It is plain text for a user who may not read them. */
export function EventAnchor({ href, ...rest }: Props): VNode {
  const [, stream] = useRoute().segments;
  return useRights().some('read', stream) ? <a href={href} {...rest} /> : <span {...rest} />;
}
