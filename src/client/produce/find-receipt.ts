import { proto } from '../../codecs/index.ts';
import { checkIdempotencyKey } from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type Receipt, receiptFromProto } from './receipt.ts';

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
