import { ignoreFailure } from '../base/index.ts';
import { proto, SUPPORTED_VERSIONS } from '../codecs/index.ts';
import { type ChannelSecurity, type Handlers, RpcClient } from '../grpc-transport/index.ts';
import type { ClusterUseCases, FetchNodeStatus, NodeRole } from '../service/index.ts';

/** How long a slow node may delay the cluster status, as long as it shows signs of life. */
const STATUS_TIMEOUT_MS = 2000;
/** The wait for a silent node ends before the client's timeout. Counting checks discounts this node's own stalls. */
const SILENT_CHECKS_MAX = 5;
const CHECK_INTERVAL_MS = 100;

/** Returns the number of frames that a peer has sent over its links to this node. */
type FramesFrom = (actor: number) => number;

const ROLES: Readonly<Record<NodeRole, proto.NodeRole>> = {
  unknown: proto.NodeRole.UNSPECIFIED,
  leader: proto.NodeRole.LEADER,
  follower: proto.NodeRole.FOLLOWER,
  candidate: proto.NodeRole.CANDIDATE,
  learner: proto.NodeRole.LEARNER,
};

/** Implements proto/flotilla/v1/cluster_service.proto. */
export function clusterHandlers(cluster: ClusterUseCases): Handlers<typeof proto.ClusterServiceDefinition> {
  return {
    listMembers: async (_, { caller }) => {
      const members = await cluster.members(caller);
      return {
        members: members.map(({ actor: actorId, address }) => ({ actorId, address })),
        highestVersion: SUPPORTED_VERSIONS.highest,
        activeVersion: await cluster.activeVersion(caller),
      };
    },
    getStatus: async (request, { caller }) => {
      const { clusterId, actor: actorId, nodes, activeVersion } = await cluster.status(caller, request);
      return { clusterId, actorId, nodes: nodes.map((node) => ({ ...node, role: ROLES[node.role] })), activeVersion };
    },
    formCluster: async ({ withoutAddresses }, { caller }) => {
      const { clusterId, membership } = await cluster.form(caller, withoutAddresses);
      return { clusterId, voters: [...membership.voters] };
    },
    removeMember: async ({ actorId }, { caller }) => ({ voters: [...(await cluster.removeMember(caller, actorId))] }),
    transferLeadership: async ({ actorId }, { caller }) => ({
      leaderActorId: (await cluster.transferLeadership(caller, actorId)) ?? 0,
    }),
    drainMember: async ({ actorId, end }, { caller }) => {
      if (!end) return { ledStreams: [...(await cluster.drain(caller, actorId))] };
      await cluster.endDrain(caller, actorId);
      return { ledStreams: [] };
    },
    balanceStreams: async (request, { caller }) => ({
      moves: (await cluster.balance(caller, request)).map(({ stream, from, to, formerLeader, leader }) => ({
        stream,
        fromActorIds: [...from],
        toActorIds: [...to],
        formerLeaderActorId: formerLeader,
        leaderActorId: leader,
      })),
    }),
  };
}

/** Requests another node's status. Concurrent requests share a call, because each call opens a connection. */
export function remoteStatusOver(security: ChannelSecurity | undefined, framesFrom: FramesFrom): FetchNodeStatus {
  const ask = fetchStatusOver(security, framesFrom);
  const inFlight = new Map<number, ReturnType<FetchNodeStatus>>();
  return (member) =>
    inFlight.getOrInsertComputed(member.actor, (actor) => ask(member).finally(() => inFlight.delete(actor)));
}

const fetchStatusOver =
  (security: ChannelSecurity | undefined, framesFrom: FramesFrom): FetchNodeStatus =>
  async ({ actor, address }) => {
    using client = new RpcClient(proto.ClusterServiceDefinition, address, { security });
    const { signal, timer } = watchSilence(() => framesFrom(actor) + Number(client.isReady));
    try {
      const options = { timeoutMs: STATUS_TIMEOUT_MS, signal };
      const { actorId, nodes } = await client.unary('getStatus', { localOnly: true }, options);
      const [status] = nodes;
      if (status === undefined || actorId !== actor) return undefined;
      const [role = 'unknown'] = (Object.keys(ROLES) as NodeRole[]).filter((each) => ROLES[each] === status.role);
      return { ...status, role };
    } catch (error) {
      // Any failure is reported as an unreachable node.
      ignoreFailure(error);
      return undefined;
    } finally {
      clearInterval(timer);
    }
  };

/** Aborts the signal when `activity` stops changing. An open link is no evidence, because it outlasts a pause. */
function watchSilence(activity: () => number): { readonly signal: AbortSignal; readonly timer: NodeJS.Timeout } {
  const silence = new AbortController();
  let last = activity();
  let silentChecks = 0;
  const timer = setInterval(() => {
    const current = activity();
    silentChecks = current === last ? silentChecks + 1 : 0;
    last = current;
    if (silentChecks >= SILENT_CHECKS_MAX) silence.abort();
  }, CHECK_INTERVAL_MS);
  return { signal: silence.signal, timer };
}
