import type { VNode } from 'preact';
import { api } from '../api/client.ts';
import type { Stream } from '../api/types.ts';
import { FormButton } from '../ui/dialog.tsx';
import { formatBytes } from '../ui/format.ts';
import { Card, Facts } from '../ui/layout.tsx';

export function SnapshotsCard({ info, mayManage }: { info: Stream; mayManage: boolean }): VNode {
  const { name: stream, snapshots } = info;
  const discard = async (): Promise<string> => {
    await api.DELETE('/v1/streams/{stream}/snapshots', { params: { path: { stream } } });
    return `Discarded the snapshots of ${stream}`;
  };
  const action = (
    <FormButton label="Discard snapshots" submit="Discard" variant="danger" run={discard}>
      <p>
        This discards all aggregate snapshots of <strong>{stream}</strong>. Each aggregate's next load replays its
        events, which can be slow. No events are deleted.
      </p>
    </FormButton>
  );
  const subtitle = 'Clients save snapshots to load aggregates faster. Discard them if one may hold a false state.';
  return (
    <Card title="Aggregate snapshots" subtitle={subtitle} actions={mayManage && action}>
      {snapshots && (
        <Facts
          facts={{
            Size:
              snapshots.bytes === 0
                ? 'No snapshots'
                : `${formatBytes(snapshots.bytes)}, including superseded and discarded ones`,
            Limit: snapshots.maxBytes === null ? 'Unlimited' : formatBytes(snapshots.maxBytes),
          }}
        />
      )}
    </Card>
  );
}
