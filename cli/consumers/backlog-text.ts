import type { GroupInfo } from '../../src/client/index.ts';

type Backlog = Pick<GroupInfo, 'backlog' | 'backlogAgeMs' | 'backlogComplete' | 'backlogCountedThrough'>;

export function backlogText({ backlog, backlogComplete, backlogCountedThrough }: Backlog): string {
  return backlogComplete ? String(backlog) : `${backlog}+ (counted through event ${backlogCountedThrough})`;
}

export function backlogAgeText({ backlog, backlogAgeMs }: Backlog): string {
  return backlog === 0 ? '-' : `${Math.floor(backlogAgeMs / 1000)}s`;
}

/** Empty unless retention has deleted parked events. */
export function parkedLossRows({
  parkedLost,
  releasedKeys,
}: Pick<GroupInfo, 'parkedLost' | 'releasedKeys'>): string[][] {
  const released = releasedKeys === 0 ? '' : `, which released held ordering keys: ${releasedKeys}`;
  return parkedLost === 0 ? [] : [['parked lost', `${parkedLost} deleted by retention${released}`]];
}
