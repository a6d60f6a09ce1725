import { ignoreFailure, LIMITS, unrestricted } from '../../base/index.ts';
import type { KindVersion } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import { mergedVersions, versionsCommand, type WrittenVersion } from '../../state-machines/stream/index.ts';
import type { Stream } from '../../stream/index.ts';
import type { Scope } from '../context/authorize.ts';
import type { Call, Dispatcher } from '../context/dispatcher.ts';

interface Usage {
  readonly stream: string;
  /** If absent, the call needed the stream's whole history. */
  readonly versions?: readonly WrittenVersion[];
}

/**
 * Records what a call reveals about the application, so that the stream can refuse later mistakes. It acts as the node,
 * so it uses none of the caller's permissions and rate limits. If a record fails, the next such call repeats it.
 */
export class UsageRecorder {
  private readonly recordAtLeader: Call<Usage, unknown>;
  /** Concurrent calls share a record. */
  private readonly inFlight = new Map<string, Promise<unknown>>();

  constructor(dispatcher: Dispatcher) {
    this.recordAtLeader = dispatcher.register(OPERATIONS.recordUsage, async ({ stream }, { versions }) => {
      await stream.retention.initialize();
      if (versions !== undefined) await stream.group.execute(versionsCommand(stream.group.self, versions));
      else if (!stream.refusesHistory) await stream.changeSettings({ historyUse: 'needed' });
    });
  }

  /** Returns undefined if there is nothing to record. */
  recordHistoryUse(stream: Stream, name: string): Promise<unknown> | undefined {
    return lacksHistoryUse(stream) ? this.record({ stream: name }) : undefined;
  }

  /** `name` is the stream's name. Returns undefined if the stream knows these versions. */
  recordVersions(
    stream: Stream,
    name: string,
    kinds: readonly KindVersion[],
    scope?: Scope,
  ): Promise<unknown> | undefined {
    const { definitions, writtenVersions } = stream.state;
    const versions = kinds
      .filter(
        (kind) => !definitions.some(({ template, version }) => template === kind.template && version >= kind.version),
      )
      .flatMap((kind) => scope?.globs.map((within) => ({ ...kind, within })) ?? kind)
      .slice(0, LIMITS.writtenVersions);
    const isKnown = mergedVersions(writtenVersions, versions) === writtenVersions;
    return isKnown ? undefined : this.record({ stream: name, versions });
  }

  private record(usage: Usage): Promise<unknown> {
    return this.inFlight.getOrInsertComputed(JSON.stringify(usage), (key) =>
      this.recordAtLeader(unrestricted('usage recorder'), usage, AbortSignal.timeout(LIMITS.usageRecordMs))
        .catch(ignoreFailure)
        .finally(() => this.inFlight.delete(key)),
    );
  }
}

/** Whether a call that needs the whole history would be the first that the stream serves. */
export function lacksHistoryUse(stream: Stream): boolean {
  return stream.state.settings?.historyUse !== 'needed' && stream.requiresHistory && !stream.refusesHistory;
}
