import { actorId, counter, logIndex, type Member, term, type Voucher } from '../../../src/base/index.ts';
import {
  CLUSTER_KIND,
  type ClusterCommand,
  ClusterMachine,
  type MemberCommand,
  memberCommand,
} from '../../../src/state-machines/cluster/index.ts';

export const LEADER = actorId(1);

export const member = (actor: number, instance = String(actor).repeat(32).slice(0, 32)): Member => ({
  actor: actorId(actor),
  instance,
  address: `node${actor}:3000`,
});

export const voucher = (of: Member, index: number): Voucher => ({ ...of, index, by: 'key', signature: 'signature' });

export const addMember = (taken: Member, index: number, predecessor?: string): MemberCommand =>
  memberCommand(LEADER, { member: taken, voucher: voucher(taken, index) }, predecessor);

/** Returns a new state machine with each command applied as a separate record. */
export function applied(...commands: readonly ClusterCommand[]): ClusterMachine {
  const machine = ClusterMachine.initial();
  for (const command of commands) apply(machine, command);
  return machine;
}

export function apply(machine: ClusterMachine, command: ClusterCommand): void {
  const payload = new Uint8Array(command.payloadBytes);
  CLUSTER_KIND.write(payload, [command], { firstCounter: counter(1), timestampMs: 0 });
  const index = logIndex(machine.appliedIndex + 1);
  machine.apply({
    kind: command.kind,
    index,
    term: term(1),
    firstCounter: counter(1),
    eventCount: 0,
    timeMs: 0,
    payload,
  });
}
