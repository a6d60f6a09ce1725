import type { VNode } from 'preact';
import { useRights } from '../access/session.ts';
import { api, dataOf } from '../api/client.ts';
import type { Group, Named } from '../api/types.ts';
import { ConfirmButton } from '../ui/dialog.tsx';
import { plural } from '../ui/format.ts';
import { Card } from '../ui/layout.tsx';

const MISSED = '/v1/streams/{stream}/groups/{name}/missed';

/** The events that a consumer group passed before its filter matched them. */
export function MissedCard({ path, group }: { path: Named; group: Group }): VNode {
  const mayManage = useRights().group('manage', path.stream, path.name);
  const events = plural(group.missed, 'missed event');
  const resolve = async (action: 'replay' | 'drop', done: string): Promise<string> => {
    const { count } = await dataOf(api.POST(`${MISSED}/${action}`, { params: { path } }));
    if (count === 0)
      return 'Nothing was changed, because the missed events were replayed, dropped or deleted meanwhile';
    return `${done} ${plural(count, 'missed event')}`;
  };
  const actions = (
    <>
      <ConfirmButton label="Replay missed" title={`Replay ${events}`} run={() => resolve('replay', 'Replaying')}>
        <p>Consumers receive these events now, after any later events that they have handled. No job is repeated.</p>
      </ConfirmButton>
      <ConfirmButton
        label="Drop missed"
        title={`Drop ${events}`}
        variant="danger"
        run={() => resolve('drop', 'Dropped')}
      >
        <p>{path.name} will not deliver these events. They stay in the stream.</p>
      </ConfirmButton>
    </>
  );
  return (
    <Card title="Missed events" actions={mayManage && actions}>
      <p>
        The consumer group passed {plural(group.missed, 'event')} before <code>{group.missedGlobs.join(', ')}</code> was
        added to its filter.
      </p>
    </Card>
  );
}
