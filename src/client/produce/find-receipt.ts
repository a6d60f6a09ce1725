import { proto } from '../../codecs/index.js';
import { checkIdempotencyKey } from '../../event/index.js';
import { callWithRetry } from '../connection/call-with-retry.js';
import type { ClientContext } from '../connection/client-context.js';
import { type Receipt, receiptFromProto } from './receipt.js';

/**
 * Returns the receipt of the append that used a key, or undefined once a majority has confirmed that there is none.
 * With `minCounter`, a leader that has that event answers alone.
 */
export async function findReceipt(
  context: ClientContext,
  idempotencyKey: string,
  signal?: AbortSignal,
  minCounter?: number,
): Promise<Receipt | undefined> {
  checkIdempotencyKey(idempotencyKey, 'idempotencyKey');
  const unconfirmed = minCounter === undefined ? undefined : ({ $case: 'minCounter', value: minCounter } as const);
  const request = { stream: context.stream, idempotencyKey, unconfirmed };
  const { receipt } = await callWithRetry(context, proto.EventServiceDefinition, 'findReceipt', request, { signal });
  if (receipt === undefined) return undefined;
  context.incarnation.acknowledged(receipt);
  return receiptFromProto(receipt);
}
