import { FlotillaError, invalidArgument } from '../../base/index.ts';
import { formatEventId, type NewEvent } from '../../event/index.ts';
import { labelChecksOf, type ProduceAnswer, type ProducerStream, type Service } from '../../service/index.ts';
import { APPENDED_LINE } from '../openapi/response-schemas.ts';
import { type Json, jsonOf } from '../openapi/response-types.ts';
import type { Request, Send } from '../routes/route.ts';
import { otherFormat, type TypedResponse } from '../routes/typed-response.ts';
import { problemOf } from '../server/problem.ts';
import { eventIn } from './event-texts.ts';
import { type JsonText, NDJSON_TYPE } from './json-texts.ts';

/** Appends each event as a separate batch, and streams one result line per event while the upload continues. */
export function appendEach(
  { events }: Pick<Service, 'events'>,
  { names, body, caller }: Request,
  type: string,
): TypedResponse<never> {
  const { stream = '' } = names;
  const bytesInFlight = new Map<string, number>();
  const receive: ProducerStream['receive'] = (onBatch) =>
    body.eachText(type, (text) => {
      const requestId = String(text.number);
      const event = durableEventIn(text, type);
      const isInvalid = event instanceof FlotillaError;
      bytesInFlight.set(requestId, text.bytes);
      return onBatch({
        requestId,
        batch: isInvalid ? event : { stream, content: { kind: 'events', events: [event] }, ...labelChecksOf([event]) },
      });
    });
  const run = async (send: Send): Promise<void> => {
    let isBegun = false;
    const answer: ProducerStream['answer'] = (outcome) => {
      if (outcome.kind === 'leader') return undefined;
      isBegun = true;
      body.memory.release(bytesInFlight.get(outcome.requestId) ?? 0);
      bytesInFlight.delete(outcome.requestId);
      return send(lineOf(resultToJson(outcome)));
    };
    try {
      await events.produce(caller, { receive, answer });
    } catch (error) {
      // Before the first result, the whole request fails. After it, a final line reports the error.
      if (!isBegun || !(error instanceof FlotillaError)) throw error;
      await send(lineOf(jsonOf(APPENDED_LINE, problemOf(error))));
    }
  };
  return otherFormat(NDJSON_TYPE, run, '\n');
}

function lineOf(result: Json<typeof APPENDED_LINE>): string {
  return `${JSON.stringify(result)}\n`;
}

/** Errors are returned, not thrown, so that other events are unaffected. */
function durableEventIn(text: JsonText, type: string): NewEvent | FlotillaError {
  try {
    const { event, isDurable } = eventIn(text, type);
    if (!isDurable) throw invalidArgument('durable: atomic=false requires durable events');
    return event;
  } catch (error) {
    if (error instanceof FlotillaError) return error;
    throw error;
  }
}

function resultToJson(outcome: Exclude<ProduceAnswer, { kind: 'leader' }>): Json<typeof APPENDED_LINE> {
  const line = Number(outcome.requestId);
  if (outcome.kind === 'failure') return jsonOf(APPENDED_LINE, { line, ...problemOf(outcome.failure) });
  const { firstId, deadLetters } = outcome.receipt;
  return jsonOf(APPENDED_LINE, {
    line,
    id: formatEventId(firstId),
    ...(deadLetters.length > 0 && { isDeadLetter: true }),
  });
}
