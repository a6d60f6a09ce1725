import type { Replication } from '../cluster/index.ts';
import { lacksIndex } from '../stream/index.ts';

export interface IndexBuild {
  readonly stream: string;
  /** False on the leader, which would have transferred leadership if another replica had the index. */
  readonly isServed: boolean;
  /** One sentence for an operator. */
  readonly report: string;
}

/** Lists the replicas on this node that lack their index, or a file of it. */
export function indexBuilds({ cluster, streams }: Replication): IndexBuild[] {
  return cluster.state.streams.flatMap(({ name, group }) => {
    const replica = streams.get(group);
    if (replica === undefined || !lacksIndex(replica.index.state)) return [];
    const { progress, state } = replica.index;
    const isServed = replica.group.role !== 'leader';
    const alone = state === 'failed' ? 'scan the log' : 'wait or fail with NOT_READY';
    const effect = `requests that need it ${isServed ? 'go to the leader' : alone}`;
    return { stream: name, isServed, report: `the index of stream "${name}" is being built (${progress}); ${effect}` };
  });
}
