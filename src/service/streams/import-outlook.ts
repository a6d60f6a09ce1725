import { filterToProto, type proto } from '../../codecs/index.ts';
import type { ConsumerGroup } from '../../state-machines/stream/index.ts';
import { isListedFor } from '../consumers/group-scope.ts';
import { isPermitted, namespacesFor, uncounted } from '../context/authorize.ts';
import type { StreamContext } from '../context/dispatcher.ts';

/**
 * Returns what an import needs for its checks, so that it makes no call that would be refused or counted. It comes
 * from memory, and has no events, backlogs or definitions.
 */
export function outlookOf({ caller, stream: { state }, streamName }: StreamContext): proto.ImportOutlook {
  const listsWebhooks =
    isPermitted(caller, 'manage', streamName) && namespacesFor(uncounted(caller), 'manage', streamName) === undefined;
  const isWebhook = ({ webhook }: ConsumerGroup): boolean => listsWebhooks && webhook !== undefined;
  const receivers = state.groups
    .all()
    .filter((group) => isWebhook(group) || isListedFor(caller, streamName, group))
    .map((group) => ({ name: group.name, isWebhook: isWebhook(group), filter: filterToProto(group.settings.filter) }));
  return { receivers, hasDefinitions: state.definitions.length > 0 && isPermitted(caller, 'read', streamName) };
}
