import { consecutive, FlotillaError, invalidArgument, LIMITS } from '../base/index.js';
import type { MemberAnswer, NewBatch, NumberedSettlement, Receipt } from '../service/index.js';
import type { Delivery, Refusal } from '../stream/index.js';
import { eventToProto, failureToProto, packGathered, type proto, receiptToProto } from '../wire/index.js';

export function settlementFromProto(
  { requestId, answers, append }: proto.Settlement,
  batchOf: (append: proto.AppendRequest) => NewBatch,
): NumberedSettlement {
  return { requestId, batch: append && batchOf(append), ...answersFromProto(answers) };
}

function answersFromProto(answers: readonly proto.Answer[]): Omit<NumberedSettlement, 'requestId' | 'batch'> {
  const acknowledged: number[] = [];
  const extended: number[] = [];
  const refused: Refusal[] = [];
  let left = LIMITS.groupMemberEvents;
  for (const { deliveryId, more, outcome } of answers) {
    if (outcome === undefined)
      throw invalidArgument(`settlement.answers: an outcome is required for delivery ${deliveryId}`);
    left -= 1 + more;
    if (left < 0)
      throw invalidArgument(
        `settlement.answers: exceeds the limit of ${LIMITS.groupMemberEvents} deliveries per consumer`,
      );
    const ids = consecutive(deliveryId, 1 + more);
    if (outcome.$case === 'done') acknowledged.push(...ids);
    else if (outcome.$case === 'extend') extended.push(...ids);
    else if (outcome.$case === 'park') refused.push(...ids.map((id) => ({ id, parkedFor: outcome.value })));
    else refused.push(...ids.map((id) => ({ id, retryMs: outcome.value.afterMs || undefined })));
  }
  return { acknowledged, extended, refused };
}

/** `isPacked`: the member takes events that were not delivered before packed together. */
export function deliveriesToProto(deliveries: readonly Delivery[], isPacked: boolean): proto.ConsumeResponse {
  const [first] = deliveries;
  if (isPacked && first !== undefined && deliveries.every(({ attempt }) => attempt === 1)) {
    const gathered = packGathered(deliveries.map(({ event }) => event));
    return { response: { $case: 'packed', value: { firstDeliveryId: first.id, gathered } }, incarnation: '' };
  }
  const value = deliveries.map(({ id, attempt, event }) => ({ deliveryId: id, attempt, event: eventToProto(event) }));
  return { response: { $case: 'deliveries', value: { deliveries: value } }, incarnation: '' };
}

export function settledToProto({
  requestId,
  outcome,
}: Extract<MemberAnswer, { kind: 'settled' }>): proto.ConsumeResponse {
  return { response: { $case: 'settled', value: { requestId, outcome: outcomeToProto(outcome) } }, incarnation: '' };
}

function outcomeToProto(outcome: Receipt | FlotillaError | undefined): proto.Settled['outcome'] {
  if (outcome === undefined) return undefined;
  if (!(outcome instanceof FlotillaError)) return { $case: 'receipt', value: receiptToProto(outcome) };
  return { $case: 'failure', value: failureToProto(outcome) };
}
