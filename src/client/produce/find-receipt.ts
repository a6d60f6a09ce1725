import { checkIdempotencyKey } from '../../event/index.js';
import { FEATURES } from '../../operations/index.js';
import { proto } from '../../wire/index.js';
import { whenActive } from '../connection/active-version.js';
import { callWithRetry } from '../connection/call-with-retry.js';
import type { ClientContext } from '../connection/retry-state.js';
import { abortable } from '../connection/signals.js';
import { type Receipt, receiptFromProto } from './receipt.js';

/** Returns the receipt of the append that used a key, or undefined once a majority has confirmed that there is none. */
export async function findReceipt(
  context: ClientContext,
  idempotencyKey: string,
  signal?: AbortSignal,
): Promise<Receipt | undefined> {
  checkIdempotencyKey(idempotencyKey, 'idempotencyKey');
  const activation = whenActive(context, FEATURES.idempotencyKeys);
  if (activation !== undefined) await abortable(activation, signal, 'CANCELLED');
  const request = { stream: context.stream, idempotencyKey };
  const options = { signal, skipsVersionCheck: true };
  const { receipt } = await callWithRetry(context, proto.EventServiceDefinition, 'findReceipt', request, options);
  if (receipt === undefined) return undefined;
  context.incarnation.acknowledged(receipt);
  return receiptFromProto(receipt);
}
