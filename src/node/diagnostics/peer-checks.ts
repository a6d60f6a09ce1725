import { type Finding, ignoreFailure, shellCommand } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { RpcClient } from '../../grpc-transport/index.ts';
import type { ClusterMember } from '../cluster-member.ts';
import type { NodeParts } from '../node-parts.ts';

const STATUS_TIMEOUT_MS = 1500;

/** Finds each `--peer-addr` that leads to another cluster, as after a restore on several machines. */
export async function checkPeers(
  { config, channel, directory }: Pick<NodeParts, 'config' | 'channel' | 'directory'>,
  { members, awaitsNodes }: ClusterMember,
): Promise<Finding[]> {
  // In a complete cluster, the address is merely outdated.
  const severity = members.length === 1 || awaitsNodes ? 'failure' : 'warning';
  const check = async (address: string): Promise<Finding[]> => {
    const clusterId = await clusterAt(address, channel);
    if (clusterId === '' || clusterId === directory.identity.clusterId) return [];
    const evidence =
      `its --peer-addr ${address} belongs to another cluster, ${clusterId}, so they do not replicate each other. ` +
      'After a restore, keep one restored node and start the others on empty directories. ' +
      'Otherwise, correct the address';
    return [{ check: 'node', severity, evidence, command: shellCommand`flotilla cluster status -H ${address}` }];
  };
  const unknown = config.peerAddresses.filter((address) => !members.some((member) => member.address === address));
  return (await Promise.all(unknown.map(check))).flat();
}

/** Empty if the node is down or has no cluster. `Introduce` would make an empty node try to join this one. */
async function clusterAt(address: string, security: NodeParts['channel']): Promise<string> {
  using client = new RpcClient(proto.ClusterServiceDefinition, address, { security });
  try {
    return (await client.unary('getStatus', { localOnly: true }, { timeoutMs: STATUS_TIMEOUT_MS })).clusterId;
  } catch (error) {
    ignoreFailure(error);
    return '';
  }
}
