import { Administration } from '../admin/administration.ts';
import type { ChannelInfo } from '../admin/channel.ts';
import type { ErasedRanges, Erasure } from '../admin/erasure.ts';
import type { PageOptions } from '../admin/list-page.ts';
import type { RecordedDefinition } from '../admin/recorded-definitions.ts';
import type { RecurringInfo } from '../admin/recurring.ts';
import type { ScheduledState } from '../admin/schedule.ts';
import type { WebhookInfo } from '../admin/webhook.ts';
import type { ClientContext } from '../connection/client-context.ts';
import type { CallOptions } from '../connection/signals.ts';
import type { GroupInfo } from '../consumers/group-info.ts';
import type { ImportInfo } from '../imports/import-types.ts';
import type { Receipt } from '../produce/receipt.ts';
import type { ProjectionInfo } from '../projections/projection-info.ts';
import type { Trace, TraceOptions } from '../read/trace.ts';
import type { UntypedClient } from './untyped-client.ts';

/** The methods of a typed client that do not depend on its definitions. Each forwards to FlotillaClient. */
export abstract class ForwardedCalls extends Administration implements AsyncDisposable {
  /** @internal */
  protected readonly client: UntypedClient;
  /** @internal */
  protected readonly context: ClientContext;

  /** @internal */
  constructor(client: UntypedClient, context: ClientContext) {
    super();
    this.client = client;
    this.context = context;
  }

  get writable(): boolean {
    return this.client.writable;
  }

  drained(options?: CallOptions): Promise<void> | undefined {
    return this.client.drained(options);
  }

  findReceipt(idempotencyKey: string, options?: CallOptions): Promise<Receipt | undefined> {
    return this.client.findReceipt(idempotencyKey, options);
  }

  /** The events of a trace are untyped, because other programs may have appended some of them. */
  trace(id: string, options?: TraceOptions): Promise<Trace> {
    return this.client.trace(id, options);
  }

  scheduledState(id: string, options?: CallOptions): Promise<ScheduledState> {
    return this.client.scheduledState(id, options);
  }

  cancelScheduled(id: string, options?: CallOptions): Promise<void> {
    return this.client.cancelScheduled(id, options);
  }

  recurringSchedules(options?: PageOptions): Promise<RecurringInfo[]> {
    return this.client.recurringSchedules(options);
  }

  discardSnapshots(options?: CallOptions): Promise<void> {
    return this.client.discardSnapshots(options);
  }

  erasures(options?: CallOptions): AsyncGenerator<Erasure, void, undefined> {
    return this.client.erasures(options);
  }

  exportErasures(options?: CallOptions): AsyncGenerator<ErasedRanges, void, undefined> {
    return this.client.exportErasures(options);
  }

  definitions(options?: CallOptions): Promise<RecordedDefinition[]> {
    return this.client.definitions(options);
  }

  imports(options?: CallOptions): Promise<ImportInfo[]> {
    return this.client.imports(options);
  }

  deleteImport(name: string, options?: CallOptions): Promise<void> {
    return this.client.deleteImport(name, options);
  }

  groups(options?: PageOptions): Promise<GroupInfo[]> {
    return this.client.groups(options);
  }

  projections(options?: CallOptions): Promise<ProjectionInfo[]> {
    return this.client.projections(options);
  }

  channels(options?: PageOptions): Promise<ChannelInfo[]> {
    return this.client.channels(options);
  }

  webhooks(options?: PageOptions): Promise<WebhookInfo[]> {
    return this.client.webhooks(options);
  }

  /** Closes the underlying client, and with it all of its typed views. */
  close(): Promise<void> {
    return this.client.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
