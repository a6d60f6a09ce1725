import { type FlotillaError, toFlotillaError } from '../../base/index.ts';
import type { LocalServer } from '../../grpc-transport/server.ts';
import { createLogging, createMetrics } from '../../telemetry/index.ts';
import type { ClusterMember } from '../cluster-member.ts';
import type { ServerConfig } from '../config/index.ts';
import type { NodeEnvironment } from '../environment.ts';
import { NodeSupervisor } from '../node-supervisor.ts';
import { ScopedClock } from './scoped-clock.ts';

/** A node in an application's process. However it stops, it leaves no file, socket, thread or timer behind. */
export class GuestNode {
  readonly supervisor: NodeSupervisor;
  /** Resolves when the node has stopped and released everything. Never rejects. */
  readonly released: Promise<void>;
  /** The error that stopped the node. It is set before any call is aborted. */
  failure: FlotillaError | undefined;
  private stopping: Promise<void> | undefined;

  private constructor(supervisor: NodeSupervisor, release: () => Promise<void>) {
    this.supervisor = supervisor;
    this.released = supervisor.stopped.then(async ({ error }) => {
      if (error !== undefined) {
        this.record(error);
        this.stopping ??= this.abort();
      }
      await this.stopping;
      await release();
    });
  }

  static async start(config: ServerConfig, base: NodeEnvironment): Promise<GuestNode> {
    let supervisor: NodeSupervisor | undefined;
    const clock = new ScopedClock(base.clock, (error) => supervisor?.node?.fail(error));
    const logging = createLogging({
      levels: config.logLevels,
      destination: config.logDestination,
      actor: config.actor,
    });
    const metrics = createMetrics({ ownsProcess: false });
    const release = async (): Promise<void> => {
      clock.close();
      metrics.close();
      await logging.flush();
      logging.close();
    };
    for (const warning of config.warnings) logging.logger('node').warn({}, warning);
    try {
      supervisor = await NodeSupervisor.start({ config, logging, metrics, environment: { ...base, clock } });
    } catch (error) {
      await release();
      throw error;
    }
    return new GuestNode(supervisor, release);
  }

  get server(): LocalServer | undefined {
    return this.supervisor.node?.local;
  }

  get member(): ClusterMember | undefined {
    return this.supervisor.node?.member;
  }

  get isReady(): boolean {
    return this.supervisor.node?.readiness().ready === true;
  }

  /** Transfers leadership and finishes the appends in flight. */
  stop(): Promise<void> {
    this.stopping ??= this.supervisor
      .stop('the store was closed')
      .catch((error: unknown) => this.record(error))
      .then(() => this.failure && this.abort());
    return this.released;
  }

  /** Stops without notifying peers or callers. */
  kill(): Promise<void> {
    this.stopping ??= this.abort();
    return this.released;
  }

  private abort(): Promise<void> {
    return this.supervisor.abort().catch((error: unknown) => this.record(error));
  }

  private record(error: unknown): void {
    this.failure ??= toFlotillaError(error);
  }
}
