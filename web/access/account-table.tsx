import type { VNode } from 'preact';
import type { Account } from '../api/types.ts';
import { Time } from '../ui/layout.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { PermissionSummary } from './permissions.tsx';

const COLUMNS: readonly Column<Account>[] = [
  { title: 'Name', class: 'lead', cell: ({ name }) => <strong>{name}</strong> },
  {
    title: 'Scope',
    class: 'fill',
    cell: ({ permissions }) => permissions.map((each, index) => <PermissionSummary key={index} permission={each} />),
  },
  { title: 'Rate limits', class: 'muted', cell: ({ rateLimits }) => rateLimits.join(', ') || 'Default' },
  { title: 'Created', class: 'muted', cell: ({ created }) => <Time value={created} /> },
];

interface Props {
  readonly accounts: readonly Account[];
  readonly actions: (account: Account) => VNode;
  readonly empty: VNode;
}

export function AccountTable({ accounts, actions, empty }: Props): VNode {
  return (
    <Table
      class="accounts"
      columns={[...COLUMNS, { title: 'Actions', class: 'row-actions', cell: actions }]}
      rows={accounts}
      rowKey={({ name }) => name}
      empty={empty}
    />
  );
}
