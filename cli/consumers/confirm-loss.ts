import { FlotillaError } from '../../src/base/index.ts';
import type { ReleaseOptions } from '../../src/client/index.ts';
import { confirm } from '../io/confirm.ts';
import type { Settings } from '../io/options.ts';

export const LOSS_FLAG = [
  '-y, --yes',
  "confirm the loss of unfinished jobs that are past the stream's limits",
] as const;

/** Runs a change. If it would lose unfinished jobs, asks on a terminal, and otherwise requires --yes. */
export async function confirmingLoss<Result>(
  settings: Settings,
  change: (options: ReleaseOptions) => Promise<Result>,
): Promise<Result> {
  try {
    return await change({ dropUnfinished: settings.flag('yes') });
  } catch (error) {
    const isLoss = error instanceof FlotillaError && error.reason === 'UNFINISHED_JOBS';
    if (!isLoss || !process.stdin.isTTY || !process.stderr.isTTY) throw error;
    if (!(await confirm(`${error.message}\nLose these jobs?`)))
      throw new FlotillaError('CANCELLED', 'nothing was changed');
    return await change({ dropUnfinished: true });
  }
}
