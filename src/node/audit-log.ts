import { LIMITS } from '../base/index.js';
import { shorten } from '../event/index.js';
import type { Logger } from '../raft-group/index.js';
import type { OnAnswered } from '../rpc/server.js';
import type { StatusLog } from './status-log.js';

/** Calls that change what there is beside events, copy all of it, or are about who may call. */
const ADMINISTRATIVE =
  /\.((Access|Backup)Service\/|(Channel|Cluster|Group|Schedule|Stream|Webhook)Service\/(?!Get|List|Consume))/;

/** The other calls of these services are routine work of clients. */
const DERIVED_CHANGE = /\/((Reset|Delete)Projection|DiscardSnapshots)$/;

/** What a request names, by these fields: the rest of it may be large, or secret. */
const SUBJECTS = ['stream', 'name', 'user', 'actorId', 'id'];
const SUBJECT_LENGTH = 100;

/** Failures that are alike are told again after this time. */
const QUIET_MS = 60_000;

/**
 * Tells who has done what to the cluster, and who was refused: a line for each call; for failures that are alike one a
 * minute.
 */
export class AuditLog {
  private readonly logger: Logger;
  private readonly status: Pick<StatusLog, 'tell'> | undefined;
  /** When failures of a kind were told last. */
  private readonly told = new Map<string, number>();

  constructor(logger: Logger, status?: Pick<StatusLog, 'tell'>) {
    this.logger = logger;
    this.status = status;
  }

  readonly answered: OnAnswered = (method, { caller, peer }, code, request) => {
    const isRefusal = code === 'UNAUTHENTICATED' || code === 'PERMISSION_DENIED' || code === 'TOO_MANY_REQUESTS';
    if (!isRefusal && !ADMINISTRATIVE.test(method) && !DERIVED_CHANGE.test(method)) return;
    const { principal } = caller;
    const subject = subjectOf(request);
    const fields = { principal, call: method, ...subject, peer, code };
    const topic = isRefusal
      ? 'refusals'
      : 'user' in subject && method.endsWith('/CreateToken')
        ? 'logins'
        : 'administration';
    this.status?.tell(topic, method.replace(/.*\//, ''), { principal, address: peer, ...subject, code });
    // Anybody can make as many failing calls as they like.
    if (code !== 'OK' && !this.isNews(`${peer.replace(/:\d+$/, '')} ${principal} ${method} ${code}`)) return;
    if (isRefusal) this.logger.warn(fields, 'request rejected');
    else this.logger.info(fields, 'administrative request');
  };

  private isNews(kind: string): boolean {
    const nowMs = performance.now();
    const toldMs = this.told.get(kind);
    if (toldMs !== undefined && nowMs - toldMs < QUIET_MS) return false;
    if (this.told.size >= LIMITS.rememberedRefusals) this.told.clear();
    this.told.set(kind, nowMs);
    return true;
  }
}

/** The request may be anything that an outsider has sent: only short texts and numbers are taken from it. */
function subjectOf(request: unknown): Record<string, string | number> {
  const subject: Record<string, string | number> = {};
  for (const name of SUBJECTS) {
    const value: unknown = Reflect.get(new Object(request), name);
    if (typeof value === 'number') subject[name] = value;
    else if (typeof value === 'string' && value !== '') subject[name] = shorten(value, SUBJECT_LENGTH);
  }
  return subject;
}
