import { LIMITS } from '../../base/index.js';
import type { EventUseCases } from '../../service/index.js';
import { decodeHeader } from '../../wire/index.js';
import type { Request } from '../routes/route.js';

/**
 * The key that an `Idempotency-Key` header stands for. Nodes before 0.4.0 read its bytes as Latin-1 even if they are
 * UTF-8, so a retry must use the spelling that its first attempt was stored with.
 */
export async function keyOfHeader(
  events: EventUseCases,
  latin1: string,
  { caller, names: { stream = '' }, signal }: Request,
): Promise<string> {
  const key = decodeHeader(latin1);
  if (key === latin1 || latin1.length > LIMITS.idempotencyKeyLength) return key;
  if (!events.storesKeys) return latin1;
  const isStored = async (idempotencyKey: string): Promise<boolean> =>
    (await events.findReceipt(caller, { stream, idempotencyKey }, signal)) !== undefined;
  if (await isStored(latin1)) return latin1;
  // While an older node may receive the retry, a new key gets the spelling that such a node looks for.
  return events.decodesKeyHeaders || (await isStored(key)) ? key : latin1;
}
