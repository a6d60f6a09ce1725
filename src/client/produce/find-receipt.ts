import { toFlotillaError } from '../../base/index.js';
import { checkIdempotencyKey } from '../../event/index.js';
import { FEATURES } from '../../operations/index.js';
import { proto } from '../../wire/index.js';
import { isTooOld, whenActive } from '../connection/active-version.js';
import { callWithRetry } from '../connection/call-with-retry.js';
import type { ClientContext } from '../connection/client-context.js';
import { abortable } from '../connection/signals.js';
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
  const activation = whenActive(context, FEATURES.idempotencyKeys);
  const unconfirmed = minCounter === undefined ? undefined : ({ $case: 'minCounter', value: minCounter } as const);
  const request = { stream: context.stream, idempotencyKey, unconfirmed };
  const options = { signal, skipsVersionCheck: true };
  const lookUp = () => callWithRetry(context, proto.EventServiceDefinition, 'findReceipt', request, options);
  let finding = lookUp();
  if (activation !== undefined) {
    // The version check has the better error, and waits for an upgrade that is about to finish.
    finding.catch(() => undefined);
    await abortable(activation, signal, 'CANCELLED');
    finding = finding.catch((error: unknown) => (isTooOld(toFlotillaError(error)) ? lookUp() : Promise.reject(error)));
  }
  const { receipt } = await finding;
  if (receipt === undefined) return undefined;
  context.incarnation.acknowledged(receipt);
  return receiptFromProto(receipt);
}
