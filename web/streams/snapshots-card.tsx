import type { VNode } from 'preact';
import { api } from '../api/client.js';
import { FormButton } from '../ui/dialog.js';
import { Card } from '../ui/layout.js';

export function SnapshotsCard({ stream }: { stream: string }): VNode {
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
    <Card title="Aggregate snapshots" subtitle={subtitle} actions={action}>
      {null}
    </Card>
  );
}
