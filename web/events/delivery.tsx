import type { VNode } from 'preact';
import { api, dataOf } from '../api/client.ts';
import { Badge, Time } from '../ui/layout.tsx';

/** `unknown` if the request for the state failed. */
export type DeliveryState = 'pending' | 'due' | 'cancelled' | 'unknown';

export async function deliveryStateOf(stream: string, id: string, signal: AbortSignal): Promise<DeliveryState> {
  try {
    const params = { path: { stream, id } };
    return (await dataOf(api.GET('/v1/streams/{stream}/scheduled/{id}', { params, signal }))).state;
  } catch {
    // The event can still be shown without its state.
    return 'unknown';
  }
}

const BADGES = {
  pending: { tone: 'warning', text: 'Pending until' },
  due: { tone: 'neutral', text: 'Due since' },
  cancelled: { tone: 'bad', text: 'Cancelled, was scheduled for' },
  unknown: { tone: 'neutral', text: 'Scheduled for' },
} as const;

/** Shows what has become of a scheduled event. */
export function Delivery({ state, deliverAt }: { state: DeliveryState; deliverAt: string }): VNode {
  const { tone, text } = BADGES[state];
  return (
    <Badge tone={tone}>
      <span>
        {text} <Time value={deliverAt} />
      </span>
    </Badge>
  );
}
