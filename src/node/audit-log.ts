import { LIMITS, maskSecrets } from '../base/index.ts';
import { shorten } from '../event/index.ts';
import type { OnCallCompleted } from '../grpc-transport/server.ts';
import { OPERATIONS, operationOfRpc } from '../operations/index.ts';
import type { Logger } from '../raft-group/index.ts';
import type { StatusLog } from './status-log.ts';

/** The request fields to log. The rest of a request may be large or secret. */
const SUBJECTS = ['stream', 'name', 'user', 'actorId', 'id', 'reason'];
const SUBJECT_LENGTH = 100;

/** The minimum time between log lines for identical failures. */
const REPEAT_INTERVAL_MS = 60_000;

/** Logs administrative calls and rejected callers, one line per call. Identical failures are logged once a minute. */
export class AuditLog {
  private readonly logger: Logger;
  private readonly status: Pick<StatusLog, 'record'> | undefined;
  /** The time at which each kind of failure was last logged. */
  private readonly lastLoggedMs = new Map<string, number>();

  constructor(logger: Logger, status?: Pick<StatusLog, 'record'>) {
    this.logger = logger;
    this.status = status;
  }

  readonly answered: OnCallCompleted = (method, { caller, peer }, code, request) => {
    const isRefusal = code === 'UNAUTHENTICATED' || code === 'PERMISSION_DENIED' || code === 'TOO_MANY_REQUESTS';
    const operation = operationOfRpc(method);
    if (!isRefusal && operation?.audit !== true) return;
    const { principal } = caller;
    const subject = subjectOf(request);
    const fields = { principal, call: method, ...subject, peer, code };
    const topic = isRefusal
      ? 'refusals'
      : 'user' in subject && operation === OPERATIONS.createToken
        ? 'logins'
        : 'administration';
    this.status?.record(topic, method.replace(/.*\//, ''), { principal, address: peer, ...subject, code });
    // Limit the log rate, because anyone can make any number of failing calls.
    if (code !== 'OK' && !this.shouldLog(`${peer.replace(/:\d+$/, '')} ${principal} ${method} ${code}`)) return;
    if (isRefusal) this.logger.warn(fields, 'request rejected');
    else this.logger.info(fields, 'administrative request');
  };

  private shouldLog(kind: string): boolean {
    const nowMs = performance.now();
    const loggedMs = this.lastLoggedMs.get(kind);
    if (loggedMs !== undefined && nowMs - loggedMs < REPEAT_INTERVAL_MS) return false;
    if (this.lastLoggedMs.size >= LIMITS.rememberedRefusals) this.lastLoggedMs.clear();
    this.lastLoggedMs.set(kind, nowMs);
    return true;
  }
}

/** Extracts only numbers, flags and truncated strings, because the request is untrusted. */
function subjectOf(request: unknown): Record<string, string | number | boolean> {
  const subject: Record<string, string | number | boolean> = {};
  for (const name of SUBJECTS) {
    const value: unknown = Reflect.get(new Object(request), name);
    if (typeof value === 'number') subject[name] = value;
    else if (typeof value === 'string' && value !== '') subject[name] = maskSecrets(shorten(value, SUBJECT_LENGTH));
  }
  for (const name of ['pauseWebhooks', 'dryRun'])
    if (Reflect.get(new Object(request), name) === true) subject[name] = true;
  return subject;
}
