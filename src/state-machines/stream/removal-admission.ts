import { FlotillaError, type LogIndex, type Term } from '../../base/index.ts';
import type { Decision } from '../state-machine.ts';
import type { LogBeginCommand, StreamCommand } from './commands.ts';

/** Rejects a removal if the settings or consumer groups have changed since its search, even in the log's tail. */
export class RemovalAdmission {
  private settingsIndex = 0;
  private groupsIndex = 0;

  decide({ basis, dependsOnGroups }: LogBeginCommand, term: Term): Decision {
    const changedIndex = Math.max(this.settingsIndex, dependsOnGroups ? this.groupsIndex : 0);
    if (basis === undefined || (basis.term === term && basis.index >= changedIndex)) return { kind: 'append' };
    const error = new FlotillaError('CONDITION_FAILED', 'the settings or the consumer groups changed before a removal');
    return { kind: 'refuse', error, isCertain: true };
  }

  appended(command: StreamCommand, index: LogIndex): void {
    if (command.kind === 'settings') this.settingsIndex = index;
    else if (command.kind === 'group' && command.mayAddJobs) this.groupsIndex = index;
  }
}
