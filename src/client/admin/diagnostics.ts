import { type Finding, invalidArgument, shellCommand, toFlotillaError } from '../../base/index.ts';
import { findingFromProto, proto } from '../../codecs/index.ts';
import { callNode, callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';
import { optionsCheck } from '../options/option-check.ts';

const PROBE_TIMEOUT_MS = 4000;

export interface DiagnoseOptions extends CallOptions {
  /** How long an event may wait before its consumer group or projection counts as stalled. Default: one minute. */
  readonly stalledAfterMs?: number | undefined;
}

const checkOptions = optionsCheck<DiagnoseOptions>({ stalledAfterMs: 'number', signal: 'signal' });

export async function diagnose(context: ClientContext, options: DiagnoseOptions): Promise<Finding[]> {
  const signal = signalOf(options, checkOptions);
  const { stalledAfterMs } = options;
  if (stalledAfterMs !== undefined && !(Number.isSafeInteger(stalledAfterMs) && stalledAfterMs >= 1))
    throw invalidArgument(`stalledAfterMs: ${stalledAfterMs} is not a positive whole number`);
  const request = { stalledAfterMs: stalledAfterMs ?? 0 };
  // This call is not retried like a read, because a read attempt would time out while the node is still waiting for an
  // unresponsive peer.
  const { findings, checkedNodes } = await callWithRetry(
    context,
    proto.DiagnosticsServiceDefinition,
    'getDiagnostics',
    request,
    { signal, isRead: false },
  );
  const usedNodes = checkedNodes.filter(({ address }) => context.hosts.allows(address));
  const probed = await Promise.all(usedNodes.map((node) => probe(context, node, signal)));
  return [...findings.map(findingFromProto), ...probed.flat()];
}

/** Checks that a member is reachable at its advertised address, which clients use to connect to leaders. */
async function probe(
  context: ClientContext,
  { actorId: node, address }: proto.MemberAddress,
  signal: AbortSignal | undefined,
): Promise<Finding[]> {
  const call = { timeoutMs: PROBE_TIMEOUT_MS, signal };
  let reason: string;
  try {
    const request = { localOnly: true };
    const { actorId } = await callNode(context, address, proto.ClusterServiceDefinition, 'getStatus', request, call);
    if (actorId === node) return [];
    reason = `node ${actorId} responds there`;
  } catch (error) {
    const failure = toFlotillaError(error);
    if (failure.code === 'CANCELLED') throw failure;
    // Only a node that the client has reached can report a rate limit.
    if (failure.code === 'TOO_MANY_REQUESTS') return [];
    reason = failure.message;
  }
  const remedy = 'check its --advertise, or set discover=false behind a load balancer';
  const evidence = `this client cannot use its advertised address ${address} (${reason}); ${remedy}`;
  const command = shellCommand`flotilla cluster status -H ${address}`;
  return [{ check: 'address', severity: 'warning', node, evidence, command }];
}
