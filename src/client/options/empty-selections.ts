import { EMPTY_SELECTIONS_VARIABLE } from '../../base/index.js';
import { EMPTY_SELECTIONS, type EmptySelections } from '../../event/index.js';
import { wordOf } from './arguments.js';

/** The client option, or else the variable, which lets a program that relies on the refusal run unchanged. */
export function emptySelectionsOf(option: EmptySelections | undefined): EmptySelections {
  return (
    wordOf(option, EMPTY_SELECTIONS, 'emptySelections') ??
    wordOf(process.env[EMPTY_SELECTIONS_VARIABLE] || undefined, EMPTY_SELECTIONS, EMPTY_SELECTIONS_VARIABLE) ??
    'warn'
  );
}
