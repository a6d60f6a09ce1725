import type { Handlers } from '../rpc/index.js';
import type { ScheduleUseCases } from '../service/index.js';
import { eventToProto, type proto } from '../wire/index.js';

/** Implements proto/flotilla/v1/schedule_service.proto. */
export function scheduleHandlers(schedule: ScheduleUseCases): Handlers<typeof proto.ScheduleServiceDefinition> {
  return {
    listScheduled: async (request, { caller, signal }) => {
      const { events, next = '' } = await schedule.list(caller, request, signal);
      return { events: events.map(eventToProto), next };
    },
    cancelScheduled: async (request, { caller }) => {
      await schedule.cancel(caller, request);
      return {};
    },
  };
}
