import type { LogRecord } from '../../../codecs/index.ts';
import { failedJobsIn, failuresHeaderOf, type StoredFailure } from '../../../state-machines/stream/index.ts';
import { decodeFailures } from '../../base/stored-failures.ts';
import { counterKey, KEY_KINDS } from './keys.ts';
import { type IndexPart, type Posting, type PostingSink, type Span, writeRecordPosting } from './posting.ts';

/**
 * Failures lie in the range of the snapshot keys, all of which every purge removes. The prefix is as long as a
 * snapshot's whole key, so the two cannot collide.
 */
const PREFIX = String.fromCharCode(KEY_KINDS.snapshot) + '\xff'.repeat(32);

function failureKey(group: string, job: number): string {
  return `${PREFIX}${group}${counterKey(KEY_KINDS.snapshot, job)}`;
}

/** Copies the failures of each job in a record, so that a lookup need not read those of other jobs. */
export function addFailureKeys({ kind, index, payload }: LogRecord, sink: PostingSink): void {
  if (kind !== 'job-failures') return;
  const { group } = failuresHeaderOf(payload);
  for (const [job, failures] of failedJobsIn(payload))
    writeRecordPosting(sink.open(failureKey(group, job)), index, job, failures);
}

/** The failures of a job in a span, oldest first. */
export async function indexedFailures(
  parts: readonly IndexPart[],
  group: string,
  job: number,
  span: Span,
): Promise<StoredFailure[]> {
  const key = failureKey(group, job);
  const failures: StoredFailure[] = [];
  const add = ({ bytes, start, end }: Posting): boolean => {
    failures.push(...decodeFailures(bytes.subarray(start, end)));
    return true;
  };
  for (const part of parts)
    if (part.after < span.to && part.tail.index >= span.from) await part.cursor().visit(key, span, false, add);
  return failures;
}
