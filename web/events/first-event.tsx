import type { VNode } from 'preact';
import { useRights } from '../access/session.ts';
import { curl } from '../api/curl.ts';
import { Snippet } from '../ui/copy.tsx';
import { Empty } from '../ui/feedback.tsx';

export function FirstEvent({ stream }: { stream: string }): VNode {
  const mayAppend = useRights().all('append', stream);
  return (
    <Empty icon="streams" title="No events yet">
      {mayAppend && (
        <>
          Run this in a terminal to produce the first one.
          <Snippet text={curl(`/v1/streams/${stream}/events`, { body: { namespace: '/hello', data: 'ahoy' } })} />
        </>
      )}
    </Empty>
  );
}
