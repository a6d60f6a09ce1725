import { EMPTY_SELECTIONS_VARIABLE } from '../../base/index.js';

/** The only variable that a node in an application's process reads. It guards the node and its clients together. */
export function guestVariables(): Record<string, string | undefined> {
  return { [EMPTY_SELECTIONS_VARIABLE]: process.env[EMPTY_SELECTIONS_VARIABLE] };
}
