import type { VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { Banner, Empty } from '../ui/feedback.js';
import { Page } from '../ui/layout.js';
import { KeysCard } from './keys-card.js';
import { Session, useRights } from './session.js';
import { UsersCard } from './users-card.js';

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
