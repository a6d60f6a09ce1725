import { actorId, counter, present } from '../../../src/base/index.ts';
import {
  type ConsumerGroup,
  ConsumerGroups,
  type GroupSettings,
  type Webhook,
} from '../../../src/state-machines/stream/index.ts';
import { EventCopier, type OpenEvent } from '../../../src/stream/consumers/base/open-event.ts';

export const GROUP_SETTINGS: GroupSettings = {
  filter: { globs: [], exclude: [], types: [], where: [], ignoreCase: false },
  order: 'namespace',
  ackTimeoutMs: 30_000,
  maxDeliveries: 20,
  backoffMs: 1000,
  backoffMaxMs: 300_000,
  maxInFlight: 65_536,
  maxInFlightPerMember: 1000,
};

/** Returns a newly created consumer group named `a`. */
export function groupAt(position: number): ConsumerGroup {
  const groups = new ConsumerGroups();
  groups.change({ action: 'create', name: 'a', settings: GROUP_SETTINGS, position }, counter(1));
  return present(groups.get('a'), 'the group exists');
}

export const WEBHOOK: Webhook = {
  url: 'https://shop.example/hook',
  format: 'json',
  secrets: [],
  timeoutMs: 10_000,
  maxRedirects: 0,
  maxPerMinute: 0,
  onUndeliverable: 'park',
  pausedFor: '',
  incarnation: '',
};

/** Returns an event with empty data. */
export function openEvent(at: number, namespace = '/a'): OpenEvent {
  const id = { counter: counter(at), actor: actorId(1) };
  const nothing = { parentId: undefined, type: undefined, contentType: undefined, metadata: undefined };
  return new EventCopier().copy({ id, namespace, timestampMs: 0, data: new Uint8Array(0), ...nothing });
}
