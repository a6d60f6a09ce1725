import type { VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { Banner, Empty } from '../ui/feedback.tsx';
import { Page } from '../ui/layout.tsx';
import { KeysCard } from './keys-card.tsx';
import { Session, useRights } from './session.ts';
import { UsersCard } from './users-card.tsx';

export function AccessPage(): VNode {
  const { account } = useContext(Session);
  const isAdmin = useRights().all('admin');
  return (
    <Page title="Access" subtitle="Users, API keys and their permissions.">
      {account === undefined && (
        <Banner tone="info">
          <strong>This cluster is not secured.</strong> Every caller has full access. To require a login, run{' '}
          <code>flotilla keygen</code> and start every node with <code>--cluster-key</code>.
        </Banner>
      )}
      {isAdmin ? (
        <>
          <UsersCard />
          <KeysCard />
        </>
      ) : (
        <Empty icon="lock" title="This page requires the admin permission" />
      )}
    </Page>
  );
}
