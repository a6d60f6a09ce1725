import type { Finding } from '../../base/index.ts';
import { nameLookups } from '../../blocking-io/index.ts';
import type { NodeParts } from '../node-parts.ts';

/** A receiver chooses the host of a redirect, which may hold personal data, so webhook hosts are only counted. */
export function checkLookups(): Finding[] {
  const { unanswered } = nameLookups;
  if (unanswered.length === 0) return [];
  const names = unanswered.filter(({ isForeign }) => !isForeign).map(({ host }) => host);
  const webhooks = unanswered.length - names.length;
  if (webhooks > 0) names.push(`${webhooks} webhook host${webhooks === 1 ? '' : 's'}`);
  const evidence = `name lookups are not answered for ${names.join(', ')}; check the name servers`;
  return [{ check: 'name-lookup', severity: 'warning', evidence, command: 'cat /etc/resolv.conf' }];
}

/** Reports unanswered lookups in the log and the metrics. Returns a function to stop. */
export function watchLookups({ logging, metrics }: Pick<NodeParts, 'logging' | 'metrics'>): () => void {
  let logged: string | undefined;
  metrics.onCollect(() => metrics.unansweredNames.set(nameLookups.unanswered.length));
  return nameLookups.share.onChange(() => {
    const evidence = checkLookups()[0]?.evidence;
    if (evidence !== undefined && evidence !== logged) logging.logger('node').warn({}, evidence);
    logged = evidence;
  });
}
