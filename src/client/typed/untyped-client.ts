import type { Access } from '../access.js';
import type { Channel, ChannelInfo } from '../channel.js';
import type { CallOptions } from '../connection/signals.js';
import type { ErasedRanges, EraseOptions, Erasure, ErasureSelector } from '../erasure.js';
import type { GroupInfo } from '../groups/group-info.js';
import type { PageOptions } from '../list-page.js';
import type { AppendOptions } from '../produce/append-options.js';
import type { EventInput } from '../produce/event-input.js';
import type { Producer } from '../produce/producer.js';
import type { Receipt } from '../produce/receipt.js';
import type { ProjectionInfo } from '../projections/projection-info.js';
import type { Event, EventIterator } from '../read/event.js';
import type { NamespaceSummary, NamespacesOptions } from '../read/namespaces.js';
import type { ReadOptions } from '../read/read-options.js';
import type { Trace, TraceOptions } from '../read/trace.js';
import type { ScheduledOptions, ScheduledState } from '../schedule.js';
import type { Webhook, WebhookInfo } from '../webhook.js';

/** The members of FlotillaClient that a typed client delegates to. Importing the class would create a cycle. */
export interface UntypedClient {
  readonly access: Access;
  readonly writable: boolean;
  forStream(stream: string): { typed(events: never): unknown };
  append(events: readonly EventInput[], options?: AppendOptions): Promise<Receipt>;
  respond(event: Pick<Event, 'id'>, events: readonly EventInput[], options?: AppendOptions): Promise<Receipt>;
  publish(events: readonly EventInput[], options?: CallOptions): Promise<number>;
  findReceipt(idempotencyKey: string, options?: CallOptions): Promise<Receipt | undefined>;
  openProducer(name: string, options?: CallOptions): Promise<Producer>;
  drained(options?: CallOptions): Promise<void> | undefined;
  read(options?: ReadOptions): EventIterator;
  readBatches(options?: ReadOptions): AsyncGenerator<Event[], void, undefined>;
  get(id: string, options?: CallOptions): Promise<Event>;
  trace(id: string, options?: TraceOptions): Promise<Trace>;
  namespaces(glob?: string, options?: NamespacesOptions): AsyncGenerator<NamespaceSummary, void, undefined>;
  scheduled(options?: ScheduledOptions): AsyncGenerator<Event, void, undefined>;
  scheduledState(id: string, options?: CallOptions): Promise<ScheduledState>;
  cancelScheduled(id: string, options?: CallOptions): Promise<void>;
  discardSnapshots(options?: CallOptions): Promise<void>;
  erase(selector: ErasureSelector, options?: EraseOptions): Promise<Erasure>;
  erasures(options?: CallOptions): AsyncGenerator<Erasure, void, undefined>;
  exportErasures(options?: CallOptions): AsyncGenerator<ErasedRanges, void, undefined>;
  groups(options?: PageOptions): Promise<GroupInfo[]>;
  projections(options?: CallOptions): Promise<ProjectionInfo[]>;
  channel(name: string): Channel;
  channels(options?: PageOptions): Promise<ChannelInfo[]>;
  webhook(name: string): Webhook;
  webhooks(options?: PageOptions): Promise<WebhookInfo[]>;
  close(): Promise<void>;
}
