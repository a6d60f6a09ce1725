import { invalidArgument, LIMITS } from '../../../base/index.js';

export function checkCommandCount({ length }: readonly unknown[]): void {
  if (length > LIMITS.multiplexCommands)
    throw invalidArgument(`commands: ${length} exceeds the limit of ${LIMITS.multiplexCommands} per message`);
}

export function checkNewCallId(id: number, lastId: number): void {
  if (id <= lastId) throw invalidArgument(`call_id: a new call needs an id above ${lastId}, got ${id}`);
}
