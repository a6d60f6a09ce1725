import type { proto } from '../../codecs/index.ts';
import { acceptsGap, type Projection, resumableCounter } from '../../state-machines/stream/index.ts';
import type { ProjectionHealth } from '../../stream/index.ts';
import type { StreamContext } from '../context/dispatcher.ts';
import { ancestryOf } from '../context/streams.ts';
import { reportedCheckpoint } from './projection-checkpoints.ts';
import type { ProjectionLeases } from './projection-leases.ts';
import { replayStatusOf } from './projection-replay.ts';

interface ProjectionFailure extends Omit<proto.ProjectionFailure, 'endsRun' | 'stack'> {
  stack?: string;
  endsRun: boolean;
}

interface ProjectionDetails extends Omit<proto.ProjectionDetails, 'ancestry' | 'failure' | 'replay'> {
  failure: ProjectionFailure | undefined;
  ancestry: proto.StreamAncestry | undefined;
  replay: proto.ProjectionReplay | undefined;
}

/** A projection as the leader sees it: `instance` is empty if the lease has expired. */
export interface ProjectionStatus
  extends Pick<
    Projection,
    'name' | 'filter' | 'incarnation' | 'generation' | 'pending' | 'checkpoint' | 'epoch' | 'instance' | 'leaseMs'
  > {
  readonly endCounter: number;
  readonly details: ProjectionDetails;
  readonly health?: ProjectionHealth | undefined;
  readonly defersCommits: boolean;
  readonly erasureGeneration: number;
}

/** The context of one call on the stream's leader. */
export interface LeaseContext extends StreamContext {
  readonly leases: ProjectionLeases;
}

/** Builds the status. If the recipient holds the lease, also renews it so that a slow commit does not use it up. */
export async function statusFor(
  context: LeaseContext,
  projection: Projection,
  recipient?: string,
): Promise<ProjectionStatus> {
  // The other fields are read before waiting, so that they describe one state.
  const status = storedStatus(context, projection, recipient);
  return { ...status, checkpoint: await reportedCheckpoint(context.stream, projection) };
}

function storedStatus(context: LeaseContext, projection: Projection, recipient?: string): ProjectionStatus {
  const { stream, leases } = context;
  const { name, filter, generation, pending, checkpoint, epoch, instance, leaseMs } = projection;
  const { incarnation } = stream.projectionMonitor.sharesHistory(projection) ? stream.group : projection;
  const status = {
    details: detailsOf(context, projection, instance === recipient),
    defersCommits: true,
    endCounter: stream.state.lastCounter,
    name,
    filter,
    incarnation,
    generation,
    pending,
    checkpoint,
    epoch,
    instance,
    leaseMs,
    erasureGeneration: stream.state.erasureIndex > 0 ? stream.state.erasureRevision : 0,
  };
  if (instance === recipient) {
    // Another account uses the same instance name. The recipient must not conclude that it is active.
    if (!leases.isOwn(projection, recipient)) return { ...status, instance: '', epoch: 0 };
    leases.renew(projection);
  }
  return leases.isLeased(projection) ? status : { ...status, instance: '' };
}

/** Like {@link statusFor}, but also searches for the next unhandled event. */
export async function statusWithHealth(context: LeaseContext, projection: Projection): Promise<ProjectionStatus> {
  const status = await statusFor(context, projection);
  const health = await context.stream.projectionMonitor.healthOf(projection, status.instance !== '');
  // The search may have found that the failed events no longer exist.
  return { ...status, health, details: detailsOf(context, projection) };
}

/** The position of a seek is not stored, so the end of the stream at that time stands in for it. */
function startCounterOf(projection: Projection, firstCounter: number): number {
  const { build, coverage, idle } = projection;
  if (coverage?.exactAfter === undefined) return 0;
  if (acceptsGap(projection)) return firstCounter;
  const beforeFirstRead = idle?.after === 0 ? idle.through : 0;
  return Math.max(build?.from ?? 0, beforeFirstRead, coverage.exactAfter, coverage.replay?.through ?? 0) + 1;
}

function detailsOf({ stream }: StreamContext, projection: Projection, isActive = false): ProjectionDetails {
  const { base = projection.generation, skipped = [], missed = '' } = projection;
  const { firstCounter } = stream.first;
  const failure = stream.projectionMonitor.failureOf(projection);
  return {
    firstCounter,
    resumableCounter: resumableCounter(projection, firstCounter),
    acceptsGap: acceptsGap(projection),
    startCounter: startCounterOf(projection, firstCounter),
    heartbeats: stream.projectionMonitor.heartbeatsOf(projection),
    baseGeneration: base,
    skipped: [...skipped],
    isMismatched: stream.projectionMonitor.isMismatched(projection),
    missedEvent: missed,
    ancestry: ancestryOf(stream),
    failure: failure && { endsRun: false, ...failure },
    replay: replayStatusOf(projection, isActive),
  };
}
