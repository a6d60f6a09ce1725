import { setTimeout as sleep } from 'node:timers/promises';
import { SerialQueue, withTimeout } from '../async/index.ts';
import { type Caller, type Finding, ignoreFailure, unrestricted } from '../base/index.ts';
import type { Service } from '../service/index.ts';
import { pauseOf } from '../state-machines/stream/index.ts';
import type { Stream } from '../stream/index.ts';
import type { ClusterMember } from './cluster-member.ts';
import type { DirectoryOrigin } from './directory-origin.ts';
import type { NodeParts } from './node-parts.ts';

interface Parts extends Pick<NodeParts, 'config' | 'environment' | 'logging' | 'metrics'> {
  readonly origin: DirectoryOrigin;
  readonly member: ClusterMember;
  readonly service: Pick<Service, 'backupProgress' | 'webhooks'>;
  readonly onReleased: () => void;
}

const POLL_MS = 500;
/** Limits the wait for a stream that has no leader. */
const LISTING_MS = 1000;
/** A moved or new member is usually accepted within this time, and then has nothing to report. */
const ACCEPTANCE_MS = 3000;

/** Reports that a copied directory holds back its webhooks and uploads, and finds out when it may release them. */
export class CopyGuard {
  private readonly parts: Parts;
  private readonly caller: Caller;
  private readonly checks = new SerialQueue();
  private readonly stopping = new AbortController();
  private readonly startedMs = performance.now();
  private readonly streamsWithoutWebhooks = new Set<string>();
  private hasInheritedWebhooks = false;
  private logged: string | undefined;
  private claiming: Promise<void> | undefined;

  constructor(parts: Parts) {
    this.parts = parts;
    this.caller = unrestricted(`actor ${parts.config.actor}`);
    parts.metrics.onCollect(() => parts.metrics.directoryCopied.set(this.report === undefined ? 0 : 1));
  }

  /** Undefined if nothing is held back. */
  get report(): string | undefined {
    const { origin, config } = this.parts;
    const omissions = [
      ...(this.holdsWebhooks ? ['calls no webhooks'] : []),
      ...(origin.holdsUploads ? [`uploads nothing to ${config.backup?.url}`] : []),
    ];
    return omissions.length === 0 ? undefined : origin.describeHold(omissions.join(' and '));
  }

  /** `checkBackup` reports the uploads. */
  get findings(): Finding[] {
    const { origin } = this.parts;
    if (!this.holdsWebhooks) return [];
    const evidence = origin.describeHold('calls no webhooks');
    return [{ check: 'webhook', severity: 'failure', evidence, command: origin.confirmation }];
  }

  /** Checks until the directory is released or the guard stops. Never rejects. */
  async run(): Promise<void> {
    const { signal } = this.stopping;
    while (this.parts.origin.isCopy && !signal.aborted) {
      await sleep(POLL_MS, undefined, { ref: false, signal }).catch(ignoreFailure);
      await this.check();
    }
  }

  /** Resolves when no write is in flight. */
  async stop(): Promise<void> {
    this.stopping.abort();
    await this.claiming;
  }

  /** Never rejects. A check that fails releases nothing. */
  check(): Promise<void> {
    return this.checks.run(async () => {
      const { origin, logging, onReleased } = this.parts;
      if (!origin.isCopy || this.isStopped) return;
      const isOriginal = await this.isOriginal().catch(ignoreFailure);
      if (this.isStopped) return;
      if (isOriginal !== true) return this.log();
      this.claiming = origin.claim();
      onReleased();
      await this.claiming;
      if (this.logged !== undefined) logging.logger('node').info({}, 'the move is confirmed; webhooks and uploads run');
    });
  }

  private get isStopped(): boolean {
    return this.stopping.signal.aborted;
  }

  private get holdsWebhooks(): boolean {
    const { origin, config, member } = this.parts;
    return origin.isCopy && config.webhooks && [...member.replication.streams.all].some(callsWebhooks);
  }

  private async isOriginal(): Promise<boolean> {
    const { origin, member, service, config } = this.parts;
    if (await origin.isDeleted()) return true;
    const actors = member.members.map(({ actor }) => actor).filter((actor) => actor !== config.actor);
    // A member answers only after it has accepted this node, which it refuses while the original is running.
    const others = await service.backupProgress.survey(this.caller, actors, 'none');
    if (others.some(({ isCopy }) => isCopy !== true)) return true;
    // A copy that has inherited nothing becomes an original, because the webhooks that it creates are its own. It would
    // then release the other members, so they must have nothing to hold back either.
    if (origin.lastBackupUrl !== undefined || origin.holdsUploads || this.hasInheritedWebhooks) return false;
    if (others.length < actors.length || others.some(({ url }) => url !== '')) return false;
    const abandoned = new AbortController();
    const listing = withTimeout(LISTING_MS, this.hasNoWebhooks(abandoned.signal));
    return (await listing.finally(() => abandoned.abort())) === true;
  }

  /** Asks the leaders, because this node may not have a replica of every stream. */
  private async hasNoWebhooks(signal: AbortSignal): Promise<boolean> {
    const { member, service } = this.parts;
    await member.replication.catchUp();
    const { streams } = member.replication.cluster.state;
    for (const { name: stream } of streams) {
      if (this.streamsWithoutWebhooks.has(stream)) continue;
      signal.throwIfAborted();
      if ((await service.webhooks.list(this.caller, { stream }, signal)).length > 0) {
        this.hasInheritedWebhooks = true;
        return false;
      }
      this.streamsWithoutWebhooks.add(stream);
    }
    return streams.length > 0;
  }

  private log(): void {
    const { member, logging, environment } = this.parts;
    const { report } = this;
    const mayBeAccepted = member.members.length > 1 && performance.now() < this.startedMs + ACCEPTANCE_MS;
    if (report === undefined || report === this.logged || mayBeAccepted) return;
    this.logged = report;
    logging.logger('node').error({}, report);
    environment.logUnconfigured?.(report);
  }
}

function callsWebhooks({ state, group }: Stream): boolean {
  return state.groups.webhooks().some(({ webhook }) => pauseOf(webhook, group.incarnation) === '');
}
