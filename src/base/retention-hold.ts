/** How the APIs, the CLI and `doctor` describe what `keepUnfinished` keeps. */

export type UnfinishedState = 'unsettled' | 'parked' | 'replaying' | 'missed';

/** The oldest unfinished event of a stream with `keepUnfinished`, which keeps all later events. */
export interface RetentionHold {
  /** The consumer group or webhook. This field and the next two are null if the stream has none. */
  readonly group: string | null;
  readonly eventId: string | null;
  readonly state: UnfinishedState | null;
  /** The number and the size of the events from that one to the end of the stream. */
  readonly events: number;
  readonly bytes: number;
}

const REMEDIES: Readonly<Record<UnfinishedState, string>> = {
  unsettled: 'cancel it or let a consumer finish it',
  parked: 'replay or drop it',
  replaying: 'cancel it or let a consumer finish it',
  missed: 'replay or drop the missed events',
};

export function retentionHoldText({ group, eventId, state, events, bytes }: RetentionHold): string {
  const kept = `${events} ${events === 1 ? 'event' : 'events'} (${bytes} bytes)`;
  if (state === null)
    return `the stream keeps all ${kept}, because it has no consumer group; create one, or turn keepUnfinished off`;
  return (
    `consumer group "${group}" keeps ${kept}, because event ${eventId} is ${state}; ${REMEDIES[state]}, or to ` +
    'free space at the cost of unfinished jobs, lower max-bytes or delete the consumer group'
  );
}
