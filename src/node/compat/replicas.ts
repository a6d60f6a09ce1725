import type { GroupId } from '../../base/index.js';
import type { Stream, StreamHost } from '../../stream/index.js';

const GROUP_MEMBERS = [
  'self',
  'members',
  'incarnation',
  'role',
  'term',
  'leader',
  'begin',
  'commitIndex',
  'tail',
  'storedBytes',
  'membership',
  'matchIndexes',
  'confirmReadIndex',
  'read',
  'waitCommitted',
  'indexOfCounter',
  'roleChanged',
  'transferLeadership',
  'leave',
] as const;
const STREAM_MEMBERS = ['submit', 'proposeFor', 'byNamespace'] as const;

/** A live view of a stream and its Raft group, which were one object in 0.1.0a. */
export type Replica = Pick<Stream['group'], (typeof GROUP_MEMBERS)[number]> &
  Pick<Stream, (typeof STREAM_MEMBERS)[number]> & {
    readonly group: GroupId;
    readonly isQuiet: boolean;
    readonly stream: Stream['state'];
  };

export class ReplicaHost {
  private readonly streams: StreamHost;

  constructor(streams: StreamHost) {
    this.streams = streams;
  }

  get all(): Iterable<Replica> {
    return Array.from(this.streams.all, replicaOf);
  }

  replica(group: GroupId): Replica | undefined {
    const stream = this.streams.get(group);
    return stream && replicaOf(stream);
  }
}

function replicaOf(stream: Stream): Replica {
  const renamed = {
    group: stream.group.id,
    get isQuiet() {
      return stream.group.isQuiesced;
    },
    get stream() {
      return stream.state;
    },
  };
  return delegate(delegate(renamed, stream.group, GROUP_MEMBERS), stream, STREAM_MEMBERS);
}

function delegate<Target, Source, Key extends keyof Source>(
  target: Target,
  source: Source,
  keys: readonly Key[],
): Target & Pick<Source, Key> {
  for (const key of keys) {
    const get = (): unknown => {
      const value = source[key];
      return typeof value === 'function' ? value.bind(source) : value;
    };
    Object.defineProperty(target, key, { get, enumerable: true });
  }
  return target as Target & Pick<Source, Key>;
}
