import type { StartInput } from '../../tasks/index.ts';

/** The result of `step.restart()`, which the handler must return. */
export class Restart {
  /** Makes the type nominal, so that it does not accept every result. */
  declare private readonly isRestart: true;
  /** @internal */
  readonly start: StartInput;

  /** @internal */
  constructor(start: StartInput) {
    this.start = start;
  }
}
