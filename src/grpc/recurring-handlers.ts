import { pageOf } from '../base/index.ts';
import { newEventFromProto, newEventToProto, type proto, receiptToProto } from '../codecs/index.ts';
import type { Handlers } from '../grpc-transport/index.ts';
import type { RecurringStatus, Service } from '../service/index.ts';

/** Implements proto/flotilla/v1/recurring_service.proto. */
export function recurringHandlers({ recurring }: Service): Handlers<typeof proto.RecurringServiceDefinition> {
  return {
    setRecurring: async (request, call) => resultToProto(await recurring.set(call.caller, fromProto(request))),
    changeRecurring: async (request, call) => resultToProto(await recurring.change(call.caller, fromProto(request))),
    getRecurring: async (request, { caller }) => ({ schedule: toProto(await recurring.show(caller, request)) }),
    listRecurring: async ({ stream, ...page }, { caller }) => {
      const { items, next } = pageOf(await recurring.list(caller, { stream }), page);
      return { schedules: items.map(toProto), next };
    },
    pauseRecurring: (request, { caller }) => recurring.pause(caller, request).then(() => ({})),
    resumeRecurring: (request, { caller }) => recurring.resume(caller, request).then(() => ({})),
    triggerRecurring: async (request, { caller }) => ({
      receipt: receiptToProto(await recurring.trigger(caller, request)),
    }),
    deleteRecurring: (request, { caller }) => recurring.delete(caller, request).then(() => ({})),
  };
}

function fromProto(request: proto.SetRecurringRequest) {
  const { stream, name, cron, timeZone, everyMs, event, versions } = request;
  const requireVersion = !versions?.allowUnversioned;
  const timing = { cron: cron || undefined, timeZone: timeZone || undefined, everyMs: everyMs || undefined };
  return { stream, name, ...timing, requireVersion, event: event && newEventFromProto(event, 'event') };
}

function resultToProto(result: Awaited<ReturnType<Service['recurring']['set']>>): proto.SetRecurringResponse {
  const { lockedOutOwner = '' } = result;
  return { schedule: toProto(result), lockedOutOwner };
}

function toProto(status: RecurringStatus): proto.RecurringSchedule {
  const { name, cron = '', timeZone = '', everyMs = 0, owner = '', pausedReason = '' } = status;
  const { nextRunMs = 0, lastRunMs = 0, lastEventId = '' } = status;
  const event = status.event && newEventToProto(status.event);
  return { name, cron, timeZone, everyMs, event, owner, pausedReason, nextRunMs, lastRunMs, lastEventId };
}
