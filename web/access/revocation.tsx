import type { MethodResponse } from 'openapi-fetch';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { api } from '../api/client.ts';
import { Button } from '../ui/button.tsx';
import { ActionButton, Dialog } from '../ui/dialog.tsx';
import { Banner } from '../ui/feedback.tsx';
import { Checkbox } from '../ui/fields.tsx';
import type { Values } from '../ui/form.tsx';
import { type Column, Table } from '../ui/table.tsx';

type Revocation = MethodResponse<typeof api, 'delete', '/v1/keys/{name}'>;
type AccountWebhook = NonNullable<Revocation['webhooks']>[number];

export type OnRevoked = (account: string, revocation: Revocation) => void;

export function PauseWebhooksField(): VNode {
  return <Checkbox label="Pause the webhooks that it created or redirected" name="pauseWebhooks" defaultChecked />;
}

export function revocationQueryOf(values: Values): { pauseWebhooks: boolean } {
  return { pauseWebhooks: values.checked('pauseWebhooks') };
}

/** Lists a removed account's webhooks and schedules. The card owns the dialog, because the account's row is gone. */
export function useRevocationDialog(): [dialog: VNode | undefined, onRevoked: OnRevoked] {
  const [shown, setShown] = useState<Revocation & { account: string }>();
  const onRevoked: OnRevoked = (account, revocation) => {
    if (revocation.webhooks || revocation.schedules || revocation.uncheckedStreams)
      setShown({ account, ...revocation });
  };
  if (shown === undefined) return [undefined, onRevoked];
  const { account, webhooks, schedules, uncheckedStreams } = shown;
  const close = (): void => setShown(undefined);
  const pause = async ({ stream, name }: AccountWebhook): Promise<string> => {
    await api.POST('/v1/streams/{stream}/webhooks/{name}/pause', { params: { path: { stream, name } } });
    const marked = (each: AccountWebhook): AccountWebhook =>
      each.stream === stream && each.name === name ? { ...each, paused: true } : each;
    setShown((last) => last && { ...last, webhooks: (last.webhooks ?? []).map(marked) });
    return `Paused ${name}`;
  };
  const columns: Column<AccountWebhook>[] = [
    { title: 'Webhook', cell: ({ stream, name }) => `${stream} / ${name}` },
    { title: 'URL', cell: ({ url }) => <code>{url}</code> },
    {
      title: 'State',
      cell: (each) => (each.paused ? 'Paused' : <ActionButton label="Pause" icon="pause" run={() => pause(each)} />),
    },
  ];
  const dialog = (
    <Dialog title={`${schedules ? 'Schedules and webhooks' : 'Webhooks'} of ${account}`} onClose={close}>
      {schedules && (
        <Banner tone="warning">
          These recurring schedules are paused until another account sets them:{' '}
          {schedules.map(({ stream, name }) => `${stream} / ${name}`).join(', ')}
        </Banner>
      )}
      {webhooks && <p>You can resume a paused webhook on its page. The others keep delivering.</p>}
      {uncheckedStreams && (
        <Banner tone="warning">
          These streams did not answer, so check their webhooks: {uncheckedStreams.join(', ')}
        </Banner>
      )}
      {webhooks && <Table columns={columns} rows={webhooks} rowKey={({ stream, name }) => `${stream}/${name}`} />}
      <footer class="actions">
        <Button label="Done" variant="primary" onClick={close} />
      </footer>
    </Dialog>
  );
  return [dialog, onRevoked];
}
