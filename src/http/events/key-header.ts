import { LIMITS } from '../../base/index.ts';
import { decodeHeader } from '../../codecs/index.ts';
import type { EventUseCases } from '../../service/index.ts';
import type { Request } from '../routes/route.ts';

/**
 * The key that an `Idempotency-Key` header stands for. Keys that were stored before cluster version 6 have its bytes
 * as Latin-1 even if they are UTF-8, and a retry must use the spelling of its first attempt.
 */
export async function keyOfHeader(
  events: EventUseCases,
  latin1: string,
  { caller, names: { stream = '' }, signal }: Request,
): Promise<string> {
  const key = decodeHeader(latin1);
  if (key === latin1 || latin1.length > LIMITS.idempotencyKeyLength) return key;
  const receipt = await events.findReceipt(caller, { stream, idempotencyKey: latin1 }, signal);
  return receipt === undefined ? key : latin1;
}
