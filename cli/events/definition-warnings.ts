import { setTimeout as delay } from 'node:timers/promises';
import { FlotillaError, LIMITS, messageOf, shellCommand } from '../../src/base/index.js';
import type { EventInput, FlotillaClient } from '../../src/client/index.js';
import { CORRECTION_GUIDE, DefinitionCheck, type LabelSyntax, missingLabelsText } from '../../src/event/index.js';
import { warn } from '../io/output.js';

const FLAGS: LabelSyntax = {
  metadata: (key, value) => `--metadata ${key}=${value}`,
  tag: (name) => shellCommand`--tag ${`${name}:VALUE`}`,
};

/** The caller may not read, or the node is too old to record definitions or to know the call. */
const NOTHING_TO_CHECK: ReadonlySet<string> = new Set(['PERMISSION_DENIED', 'UPGRADE_NEEDED', 'FOREIGN_NODE']);

/** The number of events that can wait for the definitions. Later ones are not checked until those arrive. */
const WAITING_EVENTS = 65_536;

const TOO_LATE = 'no response in time';

type Labels = Pick<EventInput, 'namespace' | 'tags' | 'metadata'>;

/**
 * Warns of events that lack the version or the tags of their recorded definition. Its one request runs beside the
 * appends, which never wait for it.
 */
export class DefinitionWarnings {
  private readonly client: FlotillaClient;
  private readonly syntax: LabelSyntax;
  private readonly stop = new AbortController();
  private lookup: Promise<void> | undefined;
  private check: DefinitionCheck | undefined;
  /** Undefined once the lookup has ended. */
  private waiting: Labels[] | undefined = [];
  private hasEvents = false;
  /** Why some events were not checked. */
  private failure: string | undefined;

  constructor(client: FlotillaClient, syntax = FLAGS) {
    this.client = client;
    this.syntax = syntax;
  }

  /** Sends the request, unless it has been sent. */
  start(): void {
    this.lookup ??= this.load();
  }

  /** Call {@link start} first. */
  take(events: readonly Labels[]): void {
    this.hasEvents ||= events.length > 0;
    const { check, waiting } = this;
    if (waiting === undefined && check === undefined) return;
    for (const { namespace, tags, metadata } of events) {
      if (waiting === undefined) {
        const missing = check?.take({ namespace, tags, metadata: metadata instanceof Map ? metadata : undefined });
        if (missing !== undefined) warn(`${missingLabelsText(missing, this.syntax)}. See ${CORRECTION_GUIDE}`);
      } else if (waiting.length < WAITING_EVENTS) waiting.push({ namespace, tags, metadata });
      else this.failure = TOO_LATE;
    }
  }

  /** Waits briefly for a lookup that is slower than the appends, and reports if events remain unchecked. */
  async finish(): Promise<void> {
    if (this.hasEvents && this.lookup !== undefined) {
      await Promise.race([this.lookup, delay(LIMITS.definitionsWaitMs, undefined, { signal: this.stop.signal })]);
      const failure = this.waiting === undefined ? this.failure : TOO_LATE;
      if (failure !== undefined)
        warn(`could not check whether events lack the version or tags of a recorded definition: ${failure}`);
    }
    this.stop.abort();
  }

  private async load(): Promise<void> {
    try {
      const definitions = await this.client.definitions({ signal: this.stop.signal });
      if (definitions.length > 0) this.check = new DefinitionCheck(definitions);
      else this.failure = undefined;
    } catch (error) {
      this.failure = error instanceof FlotillaError && NOTHING_TO_CHECK.has(error.code) ? undefined : messageOf(error);
    }
    const { waiting = [] } = this;
    this.waiting = undefined;
    this.take(waiting);
  }
}
