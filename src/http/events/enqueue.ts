import { invalidArgument } from '../../base/index.ts';
import { formatEventId } from '../../event/index.ts';
import { labelChecksOf, type Service } from '../../service/index.ts';
import { ENQUEUED } from '../openapi/response-schemas.ts';
import { type Json, jsonOf } from '../openapi/response-types.ts';
import type { Request } from '../routes/route.ts';
import { created, type TypedResponse } from '../routes/typed-response.ts';
import { asIdempotencyError, conditionsIn, contentOf, deduplicationOf, eventsIn, receiptToJson } from './append.ts';
import { keyOfHeader } from './key-header.ts';

export interface EnqueueQuery {
  readonly unique?: boolean;
  readonly firstSentMsAgo?: number;
}

/** Appends the events in the body as jobs of a consumer group. The status is 200 if nothing was appended. */
export async function enqueue(
  { events }: Pick<Service, 'events'>,
  request: Request<'stream' | 'name'>,
  query: EnqueueQuery,
): Promise<TypedResponse<Json<typeof ENQUEUED>> | Json<typeof ENQUEUED>> {
  const { stream, name: group } = request.names;
  const conditions = conditionsIn(request.headers);
  const key = request.headers['idempotency-key'];
  const sent = await eventsIn(request);
  const { content, isDurable } = contentOf(sent);
  if (!isDurable) throw invalidArgument('durable: a job must be durable');
  const stamped =
    key === undefined ? {} : deduplicationOf(await keyOfHeader(events, String(key), request), request, query);
  const job = { group, unique: query.unique ?? false };
  const batch = { stream, conditions, content, job, ...labelChecksOf(sent.map(({ event }) => event)), ...stamped };
  const receipt = await events.append(request.caller, batch).catch((error: unknown) => {
    throw key === undefined ? error : asIdempotencyError(error);
  });
  const isDuplicate = receipt.isDuplicate === true;
  const body = jsonOf(ENQUEUED, { id: formatEventId(receipt.firstId), isDuplicate, ...receiptToJson(receipt) });
  return isDuplicate ? body : created(body);
}
