import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError, LIMITS, messageOf } from '../../base/index.js';
import type { Logger } from '../../raft-group/index.js';
import { type Service, unrestricted } from '../../service/index.js';

const RETRY_MS = 100;

/** Creates the streams `group-2`, `group-3` and so on once the cluster has formed. Never rejects. */
export async function createFurtherGroups(
  node: { readonly service: Service; readonly stopped: Promise<unknown> },
  count: number,
  logger: Logger,
): Promise<void> {
  const stopped = node.stopped.then(() => true);
  for (let group = 2; group <= count + 1; ) {
    const request = { stream: `group-${group}`, replicas: LIMITS.streamReplicas };
    try {
      await node.service.streams.create(unrestricted('furtherGroups'), request);
      group++;
    } catch (error) {
      const known = error instanceof FlotillaError ? error : undefined;
      if (known?.code === 'ALREADY_EXISTS') group++;
      else if (!(known?.retryable || known?.uncertain))
        return logger.warn({ stream: request.stream, reason: messageOf(error) }, 'failed to create a stream');
      else if (await Promise.race([stopped, sleep(RETRY_MS, false)])) return;
    }
  }
}
