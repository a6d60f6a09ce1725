import { FlotillaError, hasCode, invalidArgument } from '../../base/index.ts';
import type { NewEvent } from '../../event/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { abortable } from '../connection/signals.ts';
import { optionsCheck } from '../options/option-check.ts';
import { APPEND_OPTION_KINDS, type AppendOptions, type AppendTerms, termsOf } from '../produce/append-options.ts';
import { ignoringDefaults, withDefaults } from '../produce/default-metadata.ts';
import type { EventForm, FormAppend } from '../produce/event-form.ts';
import { type EventInput, toNewEvents } from '../produce/event-input.ts';
import type { Producer } from '../produce/producer.ts';
import { emptyReceipt, type Receipt } from '../produce/receipt.ts';

export interface EnqueueOptions extends AppendOptions {
  /**
   * Appends the one event only if its namespace has no job that is scheduled, waiting, running, retrying or declined.
   * Otherwise the receipt has that job's id and `isDuplicate`. A retry with the same idempotency key gets that id too,
   * even after the job has ended.
   */
  readonly unique?: boolean | undefined;
}

const checkEnqueueOptions = optionsCheck<EnqueueOptions>({ ...APPEND_OPTION_KINDS, unique: 'boolean' });

export interface JobTarget<In> {
  readonly context: ClientContext;
  readonly producer: Producer;
  readonly name: string;
  readonly form: EventForm<unknown, In>;
  /** Undefined if the handle has no filter, so that a misspelled name creates no consumer group for all events. */
  readonly create: (() => Promise<unknown>) | undefined;
}

/** Appends the jobs of one consumer group. */
export class JobProducer<In> {
  private readonly target: JobTarget<In>;
  /** The creation that is in flight. Concurrent calls share it, and continue in call order. */
  private creating: Promise<unknown> | undefined;

  constructor(target: JobTarget<In>) {
    this.target = target;
  }

  async enqueue(given: In | readonly In[], options: EnqueueOptions): Promise<Receipt> {
    const { enqueues } = this.target.context;
    const appending = this.append(given, options);
    enqueues?.add(appending);
    try {
      return await appending;
    } finally {
      enqueues?.delete(appending);
    }
  }

  private async append(given: In | readonly In[], allOptions: EnqueueOptions): Promise<Receipt> {
    const { context, name, form } = this.target;
    checkEnqueueOptions(allOptions, 'options', context.stream);
    const { unique = false, ...options } = allOptions;
    const events = (Array.isArray(given) ? given : [given]) as readonly In[];
    if (events.length === 0) return emptyReceipt();
    if (unique && events.length > 1)
      throw invalidArgument(`unique: takes one event, not ${events.length}; enqueue each one separately`);
    const send: FormAppend<In>['send'] = async (inputs, plain) => {
      const own = toNewEvents(inputs);
      const terms = { ...termsOf(plain, context.stream), job: { group: name, unique } };
      const { defaults } = form;
      return await this.send(withDefaults(own, defaults), ignoringDefaults(terms, own, defaults), options.signal);
    };
    return await (form.append?.({ events, options, send }) ?? send(events as readonly EventInput[], options));
  }

  private async send(events: readonly NewEvent[], terms: AppendTerms, signal?: AbortSignal): Promise<Receipt> {
    const { producer, create } = this.target;
    if (this.creating !== undefined) await abortable(this.creating, signal, 'CANCELLED');
    try {
      return await producer.appendChecked(events, terms, signal);
    } catch (error) {
      if (create === undefined || !hasCode(error, 'NOT_FOUND')) throw error;
      const createIfPermitted = (): Promise<unknown> =>
        create().catch((failure: unknown) => {
          if (!hasCode(failure, 'ALREADY_EXISTS') && !hasCode(failure, 'PERMISSION_DENIED')) throw failure;
        });
      this.creating ??= createIfPermitted()
        .catch(asNotAppended)
        .finally(() => {
          this.creating = undefined;
        });
      await abortable(this.creating, signal, 'CANCELLED');
      return await producer.appendChecked(events, terms, signal);
    }
  }
}

/** Only the creation's outcome is unknown. The caller must not conclude that the job may run. */
function asNotAppended(error: unknown): never {
  if (!(error instanceof FlotillaError) || !error.uncertain) throw error;
  const message = `not appended: the creation of the consumer group was not confirmed: ${error.message}`;
  throw new FlotillaError('NOT_READY', message, { cause: error });
}
