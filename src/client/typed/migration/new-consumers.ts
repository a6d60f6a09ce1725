/** Keeps a new consumer group or projection from skipping stored events. Existing ones are never stopped. */
import { FlotillaError } from '../../../base/index.ts';
import type { CallOptions } from '../../connection/signals.ts';
import type { TagCheck } from '../../produce/tag-guard.ts';

/** False also if the caller may not ask. */
export async function isNew(consumer: { info(options: CallOptions): unknown }, signal?: AbortSignal): Promise<boolean> {
  try {
    await consumer.info({ signal });
    return false;
  } catch (error) {
    if (!(error instanceof FlotillaError) || !['NOT_FOUND', 'PERMISSION_DENIED'].includes(error.code)) throw error;
    return error.code === 'NOT_FOUND';
  }
}

/** A consumer group sees only the tags that an event was appended with. The node checks the added ones. */
export async function requireOriginalTags(check: TagCheck, signal: AbortSignal | undefined): Promise<void> {
  await check.run(signal).catch((error: unknown) => {
    if (!(error instanceof FlotillaError) || error.code !== 'MIGRATION_NEEDED') throw error;
    const advice = 'select by template and test the data in the handler, or pass a later start';
    throw new FlotillaError(error.code, `${error.message}. A consumer group skips them even then, so ${advice}`);
  });
}
