import { type ChannelSecurity, type Handlers, RpcClient } from '../rpc/index.js';
import type { ClusterUseCases, FetchNodeStatus, NodeRole } from '../service/index.js';
import { proto, SUPPORTED_VERSIONS } from '../wire/index.js';

/** How long an unresponsive node may delay the cluster status. */
const STATUS_TIMEOUT_MS = 500;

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
export function remoteStatusOver(security: ChannelSecurity | undefined): FetchNodeStatus {
  const ask = fetchStatusOver(security);
  const inFlight = new Map<number, ReturnType<FetchNodeStatus>>();
  return (member) => {
    const answer = inFlight.get(member.actor) ?? ask(member).finally(() => inFlight.delete(member.actor));
    inFlight.set(member.actor, answer);
    return answer;
  };
}

const fetchStatusOver =
  (security: ChannelSecurity | undefined): FetchNodeStatus =>
  async ({ actor, address }) => {
    const client = new RpcClient(proto.ClusterServiceDefinition, address, { security });
    try {
      const { actorId, nodes } = await client.unary('getStatus', { localOnly: true }, { timeoutMs: STATUS_TIMEOUT_MS });
      const [status] = nodes;
      if (status === undefined || actorId !== actor) return undefined;
      const [role = 'unknown'] = (Object.keys(ROLES) as NodeRole[]).filter((each) => ROLES[each] === status.role);
      return { ...status, role };
    } catch {
      // Any failure is reported as an unreachable node.
      return undefined;
    } finally {
      client.close();
    }
  };
