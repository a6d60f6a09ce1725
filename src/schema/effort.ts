import { LIMITS } from '../base/index.ts';

/** Thrown if validating a value would exceed a limit. */
export class TooMuchEffort extends Error {}

/** The cost of enumerating one key of an object, in steps. */
export const KEY_STEPS = 8;

/** The work budget for validating one value. It counts steps instead of time, so results do not depend on load. */
export class Effort {
  private steps = 0;
  private depth = 0;

  begin(): void {
    this.steps = 0;
    this.depth = 0;
  }

  /** Throws {@link TooMuchEffort}. */
  spend(steps: number): void {
    this.steps += steps;
    if (this.steps > LIMITS.schemaSteps)
      throw new TooMuchEffort(`takes more than ${LIMITS.schemaSteps} steps to check: shrink the event or the schema`);
  }

  /** Enters a nested call. Throws {@link TooMuchEffort}. */
  enter(steps: number): void {
    this.spend(steps);
    if (++this.depth > LIMITS.schemaCallDepth)
      throw new TooMuchEffort(`needs more than ${LIMITS.schemaCallDepth} levels of references to check`);
  }

  leave(): void {
    this.depth--;
  }
}
