import { OPERATIONS } from '../../operations/index.ts';
import type { Service } from '../../service/index.ts';
import * as responses from '../openapi/response-schemas.ts';
import { apiRoute } from './api-route.ts';
import type { Route } from './route.ts';

export function backupRoutes({ backupProgress }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      '/v1/backup',
      OPERATIONS.getBackupStatus,
      { summary: 'Get how far the streams are backed up', response: responses.BACKUP_STATUS },
      async ({ caller }) => {
        const status = await backupProgress.status(caller);
        const timesOf = ({ timeMs, lagMs }: { timeMs: number; lagMs: number }) => ({
          time: timeMs === 0 ? undefined : new Date(timeMs).toISOString(),
          lagMs: status.url === '' && status.timeMs === 0 ? undefined : lagMs,
        });
        const streams = status.streams.map(({ stream, lastCounter, lastIndex, ...times }) => ({
          stream,
          lastCounter,
          lastIndex,
          ...timesOf(times),
        }));
        return { url: status.url || undefined, ...timesOf(status), streams, problems: status.problems };
      },
    ),
  ];
}
