/** The flags and the output for priorities and fairness, which `flotilla group` and `flotilla webhook` share. */
import type { Command } from 'commander';
import { LIMITS, oneLine } from '../../src/base/index.ts';
import type { FilterOptions, GroupChanges, GroupInfo } from '../../src/client/index.ts';
import { collect } from '../command-word.ts';
import { termsOf } from '../io/filter-options.ts';
import type { Settings } from '../io/options.ts';
import { tableOf } from '../io/output.ts';
import { parseRate, rateText } from './limit-flags.ts';
import { keyText } from './order-flags.ts';

const TENANT_LIMIT_FLAGS = ['fairness-max-in-flight', 'fairness-rate-limit'] as const;
export const QUEUE_FLAGS = ['priority', 'fairness-by', 'fairness-by-tag', ...TENANT_LIMIT_FLAGS] as const;

export function addQueueFlags(command: Command): Command {
  return command
    .option(
      '--priority <filter>',
      'run these jobs first: a glob, JSON such as \'{"tags":["paid"]}\', or none; repeatable, most urgent first',
      collect,
    )
    .option('--fairness-by <template>', "give turns to the tenants of a template such as '/exports/{tenant}', or none")
    .option('--fairness-by-tag <prefix>', 'give turns to the tenants that the tags with this prefix name')
    .option('--fairness-max-in-flight <n>', 'maximum running jobs per tenant')
    .option('--fairness-rate-limit <rate>', 'maximum deliveries per tenant, such as 10/s');
}

export function readQueueFlags(settings: Settings): Pick<GroupChanges, 'priorities' | 'fairness'> {
  return { priorities: readPriorities(settings), fairness: readFairness(settings) };
}

function readPriorities(settings: Settings): GroupChanges['priorities'] {
  const texts = settings.list('priority');
  if (texts === undefined) return undefined;
  if (!texts.some(isNone)) return texts.map((text) => parsePriority(settings, text));
  return texts.length === 1 ? null : settings.reject('priority', 'none removes all priorities, so give it alone');
}

function parsePriority(settings: Settings, text: string): FilterOptions {
  if (!/^\s*(?:\{|\[\s*\{)/.test(text)) return { glob: text };
  try {
    return JSON.parse(text);
  } catch {
    return settings.reject('priority', 'is neither a glob nor valid JSON such as \'{"tags":["paid"]}\'');
  }
}

function readFairness(settings: Settings): GroupChanges['fairness'] {
  const namespace = settings.text('fairness-by');
  const tag = settings.text('fairness-by-tag');
  const limit = TENANT_LIMIT_FLAGS.find((flag) => settings.isGiven(flag));
  const isRemoved = namespace !== undefined && isNone(namespace);
  if (isRemoved && (limit ?? tag) !== undefined)
    settings.reject('fairness-by', 'none removes the whole setting, so give no other --fairness option');
  if (isRemoved) return null;
  if (namespace === undefined && tag === undefined)
    return limit && settings.reject(limit, 'needs --fairness-by or --fairness-by-tag; they replace the whole setting');
  return {
    by: { namespace, tag },
    maxInFlight: settings.integer('fairness-max-in-flight', 1, LIMITS.groupEvents),
    rateLimit: settings.parsed('fairness-rate-limit', parseRate),
  };
}

function isNone(text: string): boolean {
  return text.toLowerCase() === 'none';
}

type Queues = Pick<
  GroupInfo,
  'priorities' | 'fairness' | 'backlogByPriority' | 'tenants' | 'tenantCount' | 'hasTooManyTenants' | 'backlogComplete'
>;

export function fairnessRows({ fairness, tenantCount = 0, hasTooManyTenants }: Queues): string[][] {
  if (fairness === undefined) return [];
  const { by, maxInFlight, rateLimit } = fairness;
  const limits = [maxInFlight && `${maxInFlight} in flight`, rateLimit && rateText(rateLimit)].filter(Boolean);
  return [
    ['fairness', `by ${keyText(by)}${limits.length === 0 ? '' : ` (each at most ${limits.join(' and ')})`}`],
    ['tenants', `${tenantCount} with a backlog${hasTooManyTenants ? '; further tenants wait in the log' : ''}`],
  ];
}

const LIMIT_TEXTS = { maxInFlight: 'max in flight', rateLimit: 'rate limit' } as const;

/** The tables of the backlog by priority and by tenant, each after an empty line. */
export function queueTables({ priorities, backlogByPriority = [], tenants = [], backlogComplete }: Queues): string {
  const countText = (count = 0): string => `${count}${backlogComplete ? '' : '+'}`;
  const byPriority = (priorities ? [...priorities.map(filterText), 'all other jobs'] : []).map((filter, at) => [
    String(at + 1),
    countText(backlogByPriority[at]),
    filter,
  ]);
  const byTenant = tenants.map(({ tenant, backlog, inFlight, limitedBy }) => [
    oneLine(tenant) || '(no tenant)',
    countText(backlog),
    String(inFlight),
    limitedBy === undefined ? '-' : LIMIT_TEXTS[limitedBy],
  ]);
  const table = (titles: string[], rows: string[][]): string =>
    rows.length === 0 ? '' : `\n${tableOf([titles, ...rows])}`;
  return (
    table(['PRIORITY', 'BACKLOG', 'FILTER'], byPriority) +
    table(['TENANT', 'BACKLOG', 'IN FLIGHT', 'WAITS FOR'], byTenant)
  );
}

function filterText({
  glob = [],
  subtree = [],
  exclude = [],
  types = [],
  where = [],
  ...others
}: FilterOptions): string {
  const lists = { glob: [glob].flat(), subtree: [subtree].flat(), exclude: [exclude].flat(), where: [where].flat() };
  return termsOf({ ...others, ...lists, type: types, ignoreCase: others.ignoreCase ?? false }).join(' ');
}
