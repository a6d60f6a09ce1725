/** The `priorities` and `fairness` of consumer groups and webhooks, and the backlog of their queues, as JSON. */
import { withoutEmptyLists } from '../../codecs/index.ts';
import type { GroupInfo } from '../../service/index.ts';
import * as responses from '../openapi/response-schemas.ts';
import { type Json, jsonOf } from '../openapi/response-types.ts';

/** A filter has no empty lists, so that it can be sent back. */
export function queueSettingsToJson({ priorities, fairness }: GroupInfo['settings']): Json<typeof responses.QUEUES> {
  return jsonOf(responses.QUEUES, {
    priorities: priorities?.map(({ ignoreCase, guardsDots: _, skipDotted: __, ...lists }) => ({
      ...withoutEmptyLists(lists),
      ...(ignoreCase && { ignoreCase }),
    })),
    fairness,
  });
}

export function queueBacklogToJson(info: Omit<GroupInfo, 'settings'>): Json<typeof responses.QUEUE_BACKLOG> {
  const { backlogByPriority, tenants, tenantCount, hasTooManyTenants } = info;
  return jsonOf(responses.QUEUE_BACKLOG, { backlogByPriority, tenants, tenantCount, hasTooManyTenants });
}
