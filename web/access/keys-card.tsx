import type { VNode } from 'preact';
import { api, dataOf, listAll } from '../api/client.ts';
import { SLOW_POLL_MS, useQuery } from '../state/query.ts';
import { Secret, Snippet } from '../ui/copy.tsx';
import { FormButton } from '../ui/dialog.tsx';
import { Empty, Loaded } from '../ui/feedback.tsx';
import { TextField } from '../ui/fields.tsx';
import type { Values } from '../ui/form.tsx';
import { Card } from '../ui/layout.tsx';
import { AccountTable } from './account-table.tsx';
import { accountOf, PermissionFields } from './permissions.tsx';
import { type OnRevoked, PauseWebhooksField, revocationQueryOf, useRevocationDialog } from './revocation.tsx';

export function KeysCard(): VNode {
  const [dialog, onRevoked] = useRevocationDialog();
  const keys = useQuery(
    [],
    (signal) => listAll(async (query) => (await dataOf(api.GET('/v1/keys', { params: { query }, signal }))).keys),
    SLOW_POLL_MS,
  );
  return (
    <Card title="API keys" actions={<CreateKey />}>
      <Loaded query={keys}>
        {(accounts) => (
          <AccountTable
            accounts={accounts}
            actions={({ name }) => <KeyActions name={name} onRevoked={onRevoked} />}
            empty={<Empty title="No API keys">Applications authenticate with an API key.</Empty>}
          />
        )}
      </Loaded>
      {dialog}
    </Card>
  );
}

function CreateKey(): VNode {
  const create = async (values: Values): Promise<VNode> => {
    const { secret, url } = await dataOf(api.POST('/v1/keys', { body: accountOf(values) }));
    return (
      <>
        <Secret secret={secret} />
        <p>
          For the TypeScript client and the CLI, set <code>FLOTILLA_URL</code> to this connection string:
        </p>
        <Snippet text={url} />
      </>
    );
  };
  return (
    <FormButton label="Create API key" submit="Create" icon="plus" run={create}>
      <TextField label="Name" name="name" required />
      <PermissionFields />
    </FormButton>
  );
}

function KeyActions({ name, onRevoked }: { name: string; onRevoked: OnRevoked }): VNode {
  const params = { path: { name } };
  const rotate = async (): Promise<VNode> => {
    const { secret } = await dataOf(api.POST('/v1/keys/{name}/secret', { params, body: {} }));
    return <Secret secret={secret} />;
  };
  const revoke = async (values: Values): Promise<string> => {
    const query = revocationQueryOf(values);
    onRevoked(`API key ${name}`, await dataOf(api.DELETE('/v1/keys/{name}', { params: { ...params, query } })));
    return `Revoked API key ${name}`;
  };
  return (
    <>
      <FormButton label="Rotate" title={`Rotate API key ${name}`} run={rotate}>
        <p>This creates a new secret. The old one stays valid for a day.</p>
      </FormButton>
      <FormButton label="Revoke" title={`Revoke API key ${name}`} variant="danger" run={revoke}>
        <p>The key, its tokens and its open connections stop working immediately.</p>
        <PauseWebhooksField />
      </FormButton>
    </>
  );
}
