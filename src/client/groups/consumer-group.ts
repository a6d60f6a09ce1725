import { invalidArgument, LIMITS, toFlotillaError } from '../../base/index.js';
import { proto } from '../../wire/index.js';
import { checkText } from '../arguments.js';
import { askInTurn, repeatable } from '../connection/ask-in-turn.js';
import { Attempts, type ClientContext, clientClosed } from '../connection/attempts.js';
import { type CallOptions, linkSignals, signalOf } from '../connection/signals.js';
import { optionsCheck } from '../option-check.js';
import type { EventInput } from '../produce/event-input.js';
import type { Event } from '../read/event.js';
import type { EventForm } from '../typed/event-form.js';
import type { Delivery } from './delivery.js';
import { deliveryLoop, type LoopOptions } from './delivery-loop.js';
import { type GroupInfo, infoOf } from './group-info.js';
import {
  checkGroupChanges,
  checkGroupOptions,
  type GroupOptions,
  type GroupStart,
  settingsOf,
  startOf,
} from './group-options.js';
import { Handling } from './handling.js';
import { Membership } from './membership.js';
import { type ParkedEvent, type ParkedOptions, parkedEvents, type UnparkOptions, unpark } from './parked-events.js';

const GROUP = proto.GroupServiceDefinition;

export interface RunOptions<Out = Event, In = EventInput> {
  /** The maximum number of concurrent handler calls. Default: 16. */
  readonly concurrency?: number | undefined;
  /** Stops the consumer once the events being handled are settled. */
  readonly signal?: AbortSignal | undefined;
  /** Called when the handler throws; the event is redelivered. By default, the first failure emits a warning. */
  readonly onFailure?: ((error: unknown, delivery: Delivery<Out, In>) => void) | undefined;
}

const checkRunOptions = optionsCheck<RunOptions>({ concurrency: 'any', onFailure: 'function', signal: 'signal' });

const checkLoopOptions = optionsCheck<LoopOptions>({ prefetch: 'any', signal: 'signal' });

const CONCURRENCY = 16;

/** A consumer group shares events among consumers in any number of processes, with at-least-once delivery. */
export class ConsumerGroup<Out = Event, In = EventInput> {
  readonly name: string;
  private readonly context: ClientContext;
  private readonly options: GroupOptions;
  private readonly form: EventForm<Out, In>;

  /** @internal Made by FlotillaClient. */
  constructor(context: ClientContext, name: string, options: GroupOptions, form: EventForm<Out, In>) {
    checkText(name, 'name');
    checkGroupOptions(options, 'options', context.stream);
    this.context = context;
    this.name = name;
    this.options = options;
    this.form = form;
  }

  /** Creates the consumer group if it does not exist. Rejects with ALREADY_EXISTS if its settings differ. */
  async create(options: CallOptions = {}): Promise<GroupInfo> {
    const { stream, incarnation } = this.context;
    const start = startOf(this.options.start, incarnation.first);
    const request = { stream, name: this.name, settings: settingsOf(this.options), start };
    return infoOf(await askInTurn(this.context, GROUP, 'createGroup', request, repeatable(options)));
  }

  /** Returns the consumer group's settings and progress. */
  async info(options: CallOptions = {}): Promise<GroupInfo> {
    const request = { stream: this.context.stream, name: this.name };
    const asking = { isRead: true, signal: signalOf(options) };
    return infoOf(await askInTurn(this.context, GROUP, 'getGroup', request, asking));
  }

  /** Changes the given settings. Consumers rejoin automatically. */
  async set(changes: Omit<GroupOptions, 'start'>, options: CallOptions = {}): Promise<GroupInfo> {
    checkGroupChanges(changes, 'changes', this.context.stream);
    const request = { stream: this.context.stream, name: this.name, settings: settingsOf(changes) };
    return infoOf(await askInTurn(this.context, GROUP, 'setGroup', request, repeatable(options)));
  }

  /**
   * Moves the consumer group to another position, from which its consumers continue.
   *
   * @example
   * await client.group('billing').reset('beginning');
   */
  async reset(start: GroupStart, options: CallOptions = {}): Promise<GroupInfo> {
    if (start === undefined) throw invalidArgument('start: is missing; use beginning, end, { after } or { since }');
    const { stream, incarnation } = this.context;
    const request = { stream, name: this.name, start: startOf(start, incarnation.first) };
    return infoOf(await askInTurn(this.context, GROUP, 'resetGroup', request, repeatable(options)));
  }

  /** Deletes the consumer group. Its consumers fail with NOT_FOUND. */
  async delete(options: CallOptions = {}): Promise<void> {
    const request = { stream: this.context.stream, name: this.name };
    await askInTurn(this.context, GROUP, 'deleteGroup', request, { signal: signalOf(options) });
  }

  /** Lists parked events, earliest parked first. */
  parked(selection: ParkedOptions = {}): AsyncGenerator<ParkedEvent, void, undefined> {
    return parkedEvents(this.context, this.name, selection);
  }

  /**
   * Redelivers parked events with a fresh attempt count and returns their number. It is safe to retry after an
   * `uncertain` error: no event is replayed twice.
   */
  async replayParked(selection: UnparkOptions = {}): Promise<number> {
    return await unpark(this.context, this.name, 'replayParked', selection);
  }

  /** Permanently drops parked events and returns their number. */
  async dropParked(selection: UnparkOptions = {}): Promise<number> {
    return await unpark(this.context, this.name, 'dropParked', selection);
  }

  /**
   * Joins the consumer group, creating it if needed, and calls `handler` for each event. The event is acknowledged when
   * the handler completes. If it throws, the event is redelivered to any consumer after a backoff. A handler can also
   * settle the delivery itself.
   *
   * Continues through leader changes, and resolves once `signal` is aborted and the handlers have finished. Rejects if
   * the group or stream is deleted (even if recreated), the group's settings differ, the client is closed or
   * `onFailure` throws.
   *
   * @example
   * await client.group('billing', { glob: '/orders/*' }).run(({ event }) => charge(event.json()));
   */
  async run(handler: (delivery: Delivery<Out, In>) => unknown, options: RunOptions<Out, In> = {}): Promise<void> {
    if (typeof handler !== 'function') throw invalidArgument('handler: must be a function');
    checkRunOptions(options);
    const { concurrency = CONCURRENCY, signal: ending, onFailure = warnOnce(this.name) } = options;
    if (!Number.isSafeInteger(concurrency) || concurrency < 1 || concurrency > LIMITS.groupMemberEvents)
      throw invalidArgument(`concurrency: ${concurrency} is not a number from 1 to ${LIMITS.groupMemberEvents}`);
    const { signal, release } = linkSignals([this.context.closing, ending]);
    const handling = new Handling({ form: this.form, handler, onFailure, signal });
    try {
      await this.create({ signal });
      await this.follow(handling, concurrency, signal);
      if (ending?.aborted !== true) throw clientClosed();
    } catch (error) {
      if (ending?.aborted !== true) throw error;
    } finally {
      release();
      await handling.idle();
    }
  }

  /**
   * Joins like {@link run} and yields one delivery at a time. Requesting the next one acknowledges the previous one. If
   * the loop exits through `break` or an error, an unsettled event is redelivered after a backoff.
   *
   * @example
   * for await (const { event } of client.group('billing').deliveries()) await charge(event.json());
   */
  deliveries(options: LoopOptions = {}): AsyncGenerator<Delivery<Out, In>, void, undefined> {
    checkLoopOptions(options);
    return deliveryLoop((handler, runOptions) => this.run(handler, runOptions), options);
  }

  /** {@link deliveries} without options. */
  [Symbol.asyncIterator](): AsyncGenerator<Delivery<Out, In>, void, undefined> {
    return this.deliveries();
  }

  /** A member at one leader after another, until `signal` ends it. */
  private async follow(handling: Handling<Out, In>, concurrency: number, signal: AbortSignal): Promise<void> {
    const attempts = new Attempts(this.context, { isRead: true, signal });
    /** The nodes that have not answered. Where the leader is one of them, its events come by way of another. */
    const silent = new Set<string>();
    let isPassedOn = false;
    let incarnation = '';
    while (!signal.aborted) {
      const membership = new Membership(this.context, attempts.address);
      const end = (): Promise<void> => handling.idle().then(() => membership.leave());
      signal.addEventListener('abort', end, { once: true });
      try {
        await membership.follow(
          {
            group: this.name,
            leaderOnly: this.context.followLeader && !isPassedOn,
            credit: concurrency,
            incarnation,
          },
          attempts.overdueMs(),
          (joined) => {
            incarnation = joined;
            silent.clear();
            attempts.contact();
            attempts.progress();
          },
          (delivered) => void handling.handle(delivered, membership),
        );
      } catch (error) {
        if (handling.thrown !== undefined) throw handling.thrown.error;
        if (signal.aborted) break;
        const failure = toFlotillaError(error);
        const { leader, code } = failure;
        const asked = attempts.address;
        if (code === 'UNREACHABLE' || code === 'DEADLINE_EXCEEDED') silent.add(asked);
        // This node passes on no more: the leader is tried again.
        if (code === 'TOO_MANY_REQUESTS') silent.clear();
        attempts.address = leader ?? asked;
        await attempts.failed(failure, { isEndless: true });
        isPassedOn = leader !== undefined && silent.has(leader);
        if (leader !== undefined) attempts.address = isPassedOn ? asked : leader;
      } finally {
        signal.removeEventListener('abort', end);
      }
    }
  }
}

/** For programs that do not listen: else a mistake in a handler would show by nothing but parked events. */
function warnOnce(group: string): (error: unknown) => void {
  let hasWarned = false;
  return (error) => {
    if (hasWarned) return;
    hasWarned = true;
    const detail = error instanceof Error ? error.stack : String(error);
    const message = `a consumer in group ${group} failed to handle an event, which will be redelivered`;
    process.emitWarning(message, {
      type: 'FlotillaWarning',
      detail: `${detail}\nSet onFailure to be notified of every failure.`,
    });
  };
}
