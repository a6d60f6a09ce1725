/** A long computation that yields wherever other work may run. It lets pure code be time-sliced without being async. */
export type Work<Result> = Generator<void, Result, void>;

/** Runs `work` to completion without pausing. */
export function finish<Result>(work: Work<Result>): Result {
  let step = work.next();
  while (step.done !== true) step = work.next();
  return step.value;
}
