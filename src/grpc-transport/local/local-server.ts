import type { Metadata } from '@grpc/grpc-js';
import { CallScheduler } from '../../async/index.ts';
import { ByteBudget, FlotillaError, LIMITS, present, UNNAMED_PRINCIPALS, unrestricted } from '../../base/index.ts';
import { CLIENT_ID_HEADER, clientIdIn } from '../client-id.ts';
import { CLUSTER_HEADER } from '../cluster-pin.ts';
import { UnsentResponses } from '../flow-control.ts';
import type { Nesting } from '../inbound.ts';
import type { CallPipe } from './call-pipe.ts';
import { LocalCall, type LocalMethod } from './local-call.ts';

const HOST_PROCESS = unrestricted(UNNAMED_PRINCIPALS.hostProcess);

interface IncomingCall {
  readonly path: string;
  readonly metadata: Metadata;
  /** Used in place of the caller's IP address and port. */
  readonly from: string;
  readonly sentAfterMs: number;
}

/**
 * Serves the methods of an `RpcServer` to callers in the same process. Such callers own the data, so they have all
 * permissions.
 */
export class LocalServer {
  /** Increases whenever a message is delivered. */
  traffic = 0;
  isClosed = false;
  private readonly clusterId: () => string | undefined;
  private readonly methods = new Map<string, LocalMethod>();
  private readonly calls = new Set<LocalCall>();
  private readonly unsent = new UnsentResponses(LIMITS.unsentBytesPerCaller);
  private readonly inbound = new ByteBudget(LIMITS.inboundBytesPerCaller);
  private readonly scheduler = new CallScheduler();
  /** Includes multiplexed calls. */
  private inFlight = 0;

  constructor(clusterId: () => string | undefined = () => undefined) {
    this.clusterId = clusterId;
  }

  add(method: LocalMethod): void {
    this.methods.set(method.path, method);
  }

  /** Starts the handler of a call. Throws TOO_MANY_REQUESTS. */
  accept(pipe: CallPipe, { path, metadata, from, sentAfterMs }: IncomingCall): void {
    const method = present(this.methods.get(path), `${path} has no handler`);
    const end = this.begin();
    const clusterId = this.clusterId();
    const headers = clusterId === undefined ? {} : { [CLUSTER_HEADER]: clusterId };
    const caller = { address: from, ...clientIdIn(metadata.get(CLIENT_ID_HEADER)[0]), ...HOST_PROCESS };
    const nesting: Nesting = {
      inbound: this.inbound,
      begin: () => this.begin(),
      // This server cuts its calls off instead of waiting for them.
      onClosing: () => () => undefined,
      paced: (step) => this.scheduler.enqueue(pipe, step),
    };
    const call = new LocalCall({ method, pipe, metadata, caller, headers, nesting, sentAfterMs, unsent: this.unsent });
    this.calls.add(call);
    pipe.onTraffic = () => void this.traffic++;
    pipe.onClosed = (isAnswered) => {
      end();
      this.calls.delete(call);
      call.closed(isAnswered);
    };
    void call.run();
  }

  /** Cuts off the open calls of the selected callers and methods. */
  disconnect(reason: string, isSelected: (from: string, path: string) => boolean): void {
    for (const call of this.calls) if (isSelected(call.peer, call.path)) call.cut(reason);
  }

  close(): void {
    this.isClosed = true;
    this.disconnect('the node has stopped', () => true);
  }

  private begin(): () => void {
    if (this.inFlight >= LIMITS.calls)
      throw new FlotillaError('TOO_MANY_REQUESTS', `this process has ${LIMITS.calls} calls in flight; try again`);
    this.inFlight++;
    return () => void this.inFlight--;
  }
}
