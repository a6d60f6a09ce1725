import { eventToProto, proto } from '../codecs/index.ts';
import type { Handlers } from '../grpc-transport/index.ts';
import type { ScheduleUseCases } from '../service/index.ts';

const STATES = {
  pending: proto.ScheduledState.PENDING,
  due: proto.ScheduledState.DUE,
  cancelled: proto.ScheduledState.CANCELLED,
} as const;

/** Implements proto/flotilla/v1/schedule_service.proto. */
export function scheduleHandlers(schedule: ScheduleUseCases): Handlers<typeof proto.ScheduleServiceDefinition> {
  return {
    listScheduled: async (request, { caller, signal }) => {
      const { events, next = '' } = await schedule.list(caller, request, signal);
      return { events: events.map(eventToProto), next };
    },
    getScheduled: async (request, { caller, signal }) => ({
      state: STATES[await schedule.show(caller, request, signal)],
    }),
    cancelScheduled: async (request, { caller }) => {
      await schedule.cancel(caller, request);
      return {};
    },
  };
}
