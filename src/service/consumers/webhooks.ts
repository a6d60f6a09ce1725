import { randomUUID } from 'node:crypto';
import {
  checkRange,
  FlotillaError,
  hasControls,
  invalidArgument,
  LIMITS,
  mapSettings,
  SHARED_SETTING_NAMES,
  type SharedSettingName,
} from '../../base/index.ts';
import { checkGroupName, checkNewName } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import {
  isWebhook,
  pauseOf,
  UNDELIVERABLE,
  WEBHOOK_FORMATS,
  type Webhook,
  type WebhookAttempt,
  type WebhookGroup,
  type WebhookSecret,
} from '../../state-machines/stream/index.ts';
import type { Stream } from '../../stream/index.ts';
import { checkHeaders, checkSecret, newSecret } from '../../webhook/index.ts';
import { type AccountRef, accountOf, accountRefOf, currentRef, isSameAccount } from '../auth/account-ref.ts';
import { filterToStore, requireNamespaces } from '../auth/stored-filter.ts';
import { isPermitted } from '../context/authorize.ts';
import type { Call, Dispatcher, StreamContext } from '../context/dispatcher.ts';
import { requireCluster } from '../context/members.ts';
import { countOf } from '../read/read-request.ts';
import { requireOriginalTags } from './added-tags.ts';
import type { GroupRelease } from './group-change.ts';
import {
  changedSettings,
  changePause,
  checkOrder,
  countedInfoOf,
  type GroupInfo,
  type GroupName,
  type GroupStart,
  isPausedIn,
  type NewGroupSettings,
  settingsOf,
  startOf,
} from './group-info.ts';

/** The configurable settings of a webhook's consumer group. */
type Choices = Pick<NewGroupSettings, 'filter' | 'order' | 'orderBy' | 'priorities' | 'fairness' | SharedSettingName>;

/** The configurable settings of the webhook itself. */
type Target = Pick<
  Webhook,
  'url' | 'format' | 'timeoutMs' | 'maxRedirects' | 'maxPerMinute' | 'onUndeliverable' | 'headers' | 'uniqueIds'
>;

/** Settings as supplied by a caller. Absent fields use their defaults on creation and are unchanged on update. */
export type WebhookSettings = Choices & { readonly [Name in keyof Target]?: Target[Name] | undefined };

export interface NewWebhook extends GroupName {
  readonly settings: WebhookSettings;
  readonly start: GroupStart;
  /** Refuse if a retained event may match, because the caller has not chosen a start. */
  readonly refuseBacklog?: boolean;
  /** Generated if empty. */
  readonly secret?: string;
}

export interface WebhookChanges extends GroupRelease {
  readonly settings: WebhookSettings;
}

export interface SecretRotation extends GroupName {
  /** Generated if empty. */
  readonly secret?: string;
  /** How long requests are also signed with the previous secrets. */
  readonly overlapMs: number;
}

export interface AttemptsRequest extends GroupName {
  /** Absent or 0 returns all attempts. */
  readonly limit?: number;
}

/** A webhook without its secrets, plus the progress of its consumer group. */
export interface WebhookInfo
  extends Omit<Webhook, 'secrets' | 'incarnation' | 'idsFrom' | 'headers' | 'createdBy' | 'urlChangedBy'>,
    GroupInfo {
  readonly uniqueIds: boolean;
  readonly headerNames: readonly string[];
  /**
   * The creator, such as `API key shop`. Absent if it is unknown, or if the caller is neither that account nor an
   * administrator.
   */
  readonly createdBy?: string;
}

export interface AccountWebhook extends GroupName {
  readonly url: string;
  readonly paused: boolean;
}

interface AccountWebhooksRequest extends Pick<GroupName, 'stream'> {
  readonly account: AccountRef;
  readonly pause: boolean;
}

export interface WebhookWithSecret {
  readonly webhook: WebhookInfo;
  /** The secret is returned only once. */
  readonly secret: string;
}

/** Manages webhooks, which are consumer groups whose events the stream's leader sends to a URL. */
export class WebhookUseCases {
  /** Rejects with ALREADY_EXISTS if a webhook or consumer group has that name, and with LIMIT_REACHED at the limit. */
  readonly create: Call<NewWebhook, WebhookWithSecret>;
  readonly show: Call<GroupName, WebhookInfo>;
  /** Sorted by name. */
  readonly list: Call<Pick<GroupName, 'stream'>, WebhookInfo[]>;
  readonly change: Call<WebhookChanges, WebhookInfo>;
  readonly pause: Call<GroupName, WebhookInfo>;
  /** Resets the attempt count of the event on which the webhook paused. */
  readonly resume: Call<GroupName, WebhookInfo>;
  readonly rotateSecret: Call<SecretRotation, WebhookWithSecret>;
  /** Sends a synthetic test event, even if the webhook is paused. */
  readonly test: Call<GroupName, WebhookAttempt>;
  /** Lists recent delivery attempts, newest first. */
  readonly attempts: Call<AttemptsRequest, readonly WebhookAttempt[]>;
  readonly delete: Call<GroupRelease, void>;
  /** Lists, and optionally pauses, the webhooks that an account created or whose URL it changed last. */
  readonly ofAccount: Call<AccountWebhooksRequest, AccountWebhook[]>;

  constructor(dispatcher: Dispatcher, isSecured: boolean) {
    this.create = dispatcher.register(OPERATIONS.createWebhook, (context, request) =>
      create(context, request, isSecured),
    );
    this.show = dispatcher.register(OPERATIONS.getWebhook, (context, { name }) => webhookInfoOf(context, name));
    this.list = dispatcher.register(OPERATIONS.listWebhooks, list);
    this.change = dispatcher.register(OPERATIONS.setWebhook, (context, request) => change(context, request, isSecured));
    this.pause = dispatcher.register(OPERATIONS.pauseWebhook, (context, { name }) => setPaused(context, name, true));
    this.resume = dispatcher.register(OPERATIONS.resumeWebhook, (context, { name }) => setPaused(context, name, false));
    this.rotateSecret = dispatcher.register(OPERATIONS.rotateWebhookSecret, rotateSecret);
    this.test = dispatcher.register(OPERATIONS.testWebhook, test);
    this.attempts = dispatcher.register(OPERATIONS.listWebhookAttempts, attempts);
    this.ofAccount = dispatcher.register(OPERATIONS.findAccountWebhooks, ofAccount);
    this.delete = dispatcher.register(OPERATIONS.deleteWebhook, remove);
  }
}

/** `url` is required. Its empty default fails validation. */
const DEFAULTS: Target = {
  url: '',
  format: 'json',
  timeoutMs: 10_000,
  maxRedirects: 0,
  maxPerMinute: 0,
  onUndeliverable: 'park',
};

/**
 * The fixed settings of a webhook's consumer group. The consumer runs inside the leader and has its own timeouts, so
 * the ack timeout is long enough that deliveries never expire.
 */
const OWN = { ackTimeoutMs: 24 * 60 * 60 * 1000, maxInFlight: LIMITS.webhookEvents };

const CHOOSE_START =
  "Pass start: 'end' to skip them, or 'beginning' to send them (CLI: --start end or --start beginning; HTTP: fromNow " +
  'true or false; gRPC: start.end or send_backlog)';

async function create(
  context: StreamContext,
  { name, settings, start, secret, refuseBacklog }: NewWebhook,
  isSecured: boolean,
): Promise<WebhookWithSecret> {
  const { stream } = context;
  checkGroupName(name, 'name');
  checkNewName(name, 'name');
  const own = newest(secret);
  const account = recordedAccount(context, isSecured);
  const [oldest] = stream.state.ancestry.ancestors;
  const webhook: Webhook = {
    ...targetOf(DEFAULTS, settings),
    secrets: [own],
    pausedFor: '',
    incarnation: stream.group.incarnation,
    ...(oldest && { idsFrom: oldest.incarnation }),
    ...(account && { createdBy: account }),
  };
  const { order = settings.orderBy?.length ? 'namespace' : 'all' } = settings;
  const groupSettings = settingsOf({ ...choicesOf(settings), order, ...OWN });
  checkOrder(groupSettings);
  const { groups } = stream.state;
  if (groups.get(name) !== undefined)
    throw new FlotillaError(
      'ALREADY_EXISTS',
      `a webhook or consumer group "${name}" already exists; choose another name`,
    );
  if (groups.webhooks().length >= LIMITS.webhooks)
    throw new FlotillaError(
      'LIMIT_REACHED',
      `the stream has reached its limit of ${LIMITS.webhooks} webhooks; delete one first`,
    );
  if (groups.size >= LIMITS.consumerGroups)
    throw new FlotillaError(
      'LIMIT_REACHED',
      `the stream has reached its limit of ${LIMITS.consumerGroups} consumer groups; delete one first`,
    );
  const origin = await startOf(stream, start);
  const matches = refuseBacklog === true && (await stream.consumers.hasMatch(groupSettings.filter, origin.position));
  const why = matches ? 'has events that this webhook matches' : 'is too long to rule out events that match';
  if (matches !== false) throw invalidArgument(`start: is required, because the stream ${why}. ${CHOOSE_START}`);
  const filter = await filterToStore(stream, groupSettings.filter);
  await requireOriginalTags(stream, filter, origin.position);
  await stream.consumers.changes.commit({
    action: 'create',
    name,
    settings: { ...groupSettings, filter },
    ...origin,
    webhook,
  });
  return withSecret(context, name, own);
}

async function change(
  context: StreamContext,
  { name, settings, dropUnfinished }: WebhookChanges,
  isSecured: boolean,
): Promise<WebhookInfo> {
  const { stream } = context;
  if (settings.filter) requireNamespaces(settings.filter, webhookOf(stream, name).settings.filter);
  const filter =
    settings.filter && (await filterToStore(stream, settings.filter, webhookOf(stream, name).settings.filter));
  if (filter !== undefined) await requireOriginalTags(stream, filter, webhookOf(stream, name));
  if (filter !== undefined && !dropUnfinished) await stream.retention.requireNoLoss(name, { action: 'set', filter });
  await stream.consumers.changes.update(webhookOf(stream, name).name, () => {
    const before = webhookOf(stream, name);
    if (settings.filter) requireNamespaces(settings.filter, before.settings.filter);
    const target = targetOf(before.webhook, settings);
    const account = target.url === before.webhook.url ? undefined : recordedAccount(context, isSecured);
    const wanted = { ...changedSettings(before.settings, choicesOf(settings)), ...(filter && { filter }) };
    checkOrder(wanted, before.settings);
    return {
      settings: wanted,
      webhook: { ...target, ...(account && { urlChangedBy: account }) },
    };
  });
  return webhookInfoOf(context, name);
}

function list(context: StreamContext): Promise<WebhookInfo[]> {
  const webhooks = context.stream.state.groups.all().filter(isWebhook);
  return Promise.all(webhooks.map(({ name }) => webhookInfoOf(context, name)));
}

async function remove({ stream }: StreamContext, { name, dropUnfinished }: GroupRelease): Promise<void> {
  webhookOf(stream, name);
  if (!dropUnfinished) await stream.retention.requireNoLoss(name, { action: 'delete' });
  await stream.consumers.changes.commit({ action: 'delete', name });
}

async function setPaused(context: StreamContext, name: string, isPaused: boolean): Promise<WebhookInfo> {
  const { stream } = context;
  await changePause(context, webhookOf(stream, name), isPaused);
  return webhookInfoOf(context, name);
}

async function rotateSecret(
  context: StreamContext,
  { name, secret, overlapMs }: SecretRotation,
): Promise<WebhookWithSecret> {
  const { stream } = context;
  checkRange('overlap_ms', overlapMs, 0, LIMITS.secretOverlapMsMax);
  const { webhook } = webhookOf(stream, name);
  const nowMs = Date.now();
  const before = webhook.secrets
    .map((each) => ({ ...each, untilMs: Math.min(each.untilMs ?? Number.POSITIVE_INFINITY, nowMs + overlapMs) }))
    .filter(({ untilMs }) => untilMs > nowMs);
  const own = newest(secret);
  const secrets = [own, ...before].slice(0, LIMITS.webhookSecrets);
  await stream.consumers.changes.commit({ action: 'set', name, webhook: { secrets } });
  return withSecret(context, name, own);
}

function attempts({ stream }: StreamContext, { name, limit }: AttemptsRequest): readonly WebhookAttempt[] {
  const count = countOf(limit, 'limit');
  return (webhookOf(stream, name).attempts ?? []).toReversed().slice(0, count);
}

async function test({ stream }: StreamContext, { name }: GroupName): Promise<WebhookAttempt> {
  const { webhook } = webhookOf(stream, name);
  return await stream.webhooks.try(webhook, {
    id: `test-${randomUUID()}`,
    namespace: '/$test',
    timestamp: new Date().toISOString(),
    type: 'flotilla.test',
    data: `a test of webhook ${name}`,
  });
}

function newest(secret = ''): WebhookSecret {
  if (secret !== '') checkSecret(secret, 'secret');
  return { secret: secret === '' ? newSecret() : secret };
}

/** Throws NOT_FOUND if the webhook does not exist, including if the name belongs to a plain consumer group. */
function webhookOf(stream: Stream, name: string): WebhookGroup {
  const group = stream.state.groups.get(name);
  if (group !== undefined && isWebhook(group)) return group;
  throw new FlotillaError('NOT_FOUND', `webhook "${name}" not found`);
}

async function webhookInfoOf(context: StreamContext, name: string): Promise<WebhookInfo> {
  const { stream } = context;
  const {
    secrets,
    incarnation,
    headers = {},
    uniqueIds = false,
    createdBy,
    urlChangedBy: _,
    idsFrom: __,
    ...webhook
  } = webhookOf(stream, name).webhook;
  const pausedFor = pauseOf({ ...webhook, incarnation }, stream.group.incarnation);
  const creator = createdBy === undefined ? undefined : shownAccount(context, createdBy);
  const info = await countedInfoOf(context, name);
  const headerNames = Object.keys(headers);
  return { ...webhook, pausedFor, uniqueIds, headerNames, ...(creator && { createdBy: creator }), ...info };
}

/** The caller's account. Undefined in an unsecured cluster. */
function recordedAccount({ caller }: StreamContext, isSecured: boolean): AccountRef | undefined {
  return isSecured ? accountRefOf(caller) : undefined;
}

/** Describes an account for the caller. Only administrators may learn the names of other accounts. */
function shownAccount({ caller, view }: StreamContext, ref: AccountRef): string | undefined {
  const { state } = requireCluster(view());
  if (!isPermitted(caller, 'admin') && !isSameAccount(ref, accountRefOf(caller))) return undefined;
  const account = accountOf(ref);
  if (account === undefined) return 'the holder of the cluster key';
  const [label, removal] = account.kind === 'key' ? ['API key', 'revoked'] : ['user', 'deleted'];
  const exists = isSameAccount(ref, currentRef(account, state) ?? '');
  return `${label} ${account.name}${exists ? '' : ` (${removal})`}`;
}

async function ofAccount(context: StreamContext, request: AccountWebhooksRequest): Promise<AccountWebhook[]> {
  const { stream } = context;
  const isOfAccount = (ref?: AccountRef): boolean => ref !== undefined && isSameAccount(ref, request.account);
  const find = (): WebhookGroup[] =>
    stream.state.groups.webhooks().filter(({ webhook }) => [webhook.createdBy, webhook.urlChangedBy].some(isOfAccount));
  if (request.pause) await Promise.all(find().map((group) => changePause(context, group, true)));
  return find().map((group) => ({
    stream: request.stream,
    name: group.name,
    url: group.webhook.url,
    paused: isPausedIn(stream, group),
  }));
}

/** Throws ALREADY_EXISTS if a concurrent request has replaced the secret. */
async function withSecret(context: StreamContext, name: string, { secret }: WebhookSecret): Promise<WebhookWithSecret> {
  const { stream } = context;
  if (webhookOf(stream, name).webhook.secrets.some((each) => each.secret === secret))
    return { webhook: await webhookInfoOf(context, name), secret };
  throw new FlotillaError('ALREADY_EXISTS', `the secret of webhook "${name}" was changed by a concurrent request`);
}

function choicesOf(settings: WebhookSettings): Choices {
  const { filter, order, orderBy, priorities, fairness } = settings;
  const numbers = mapSettings(SHARED_SETTING_NAMES, (name) => settings[name]);
  return { filter, order, orderBy, priorities, fairness, ...numbers };
}

/** Applies `settings` to `before`. Throws INVALID_ARGUMENT if the result is invalid. */
function targetOf(before: Target, settings: WebhookSettings): Target {
  const { url = before.url, format = before.format, timeoutMs = before.timeoutMs } = settings;
  const { maxRedirects = before.maxRedirects, onUndeliverable = before.onUndeliverable } = settings;
  const { maxPerMinute = before.maxPerMinute } = settings;
  checkUrl(url);
  // A URL that an earlier release stored must not block changes to other settings.
  if (url !== before.url && hasControls(url))
    throw invalidArgument('url: must not contain control characters; remove or percent-encode them');
  checkOneOf('format', format, WEBHOOK_FORMATS);
  checkOneOf('on_undeliverable', onUndeliverable, UNDELIVERABLE);
  checkRange('timeout_ms', timeoutMs, 1, LIMITS.webhookTimeoutMsMax);
  checkRange('max_redirects', maxRedirects, 0, LIMITS.webhookRedirects);
  checkRange('max_per_minute', maxPerMinute, 0, LIMITS.webhookPerMinuteMax);
  return { url, format, timeoutMs, maxRedirects, maxPerMinute, onUndeliverable, ...addedOf(before, settings) };
}

/** These settings are omitted from the record unless they are in use. */
function addedOf(before: Target, { url = before.url, headers, uniqueIds }: WebhookSettings): Partial<Target> {
  const hadHeaders = Object.keys(before.headers ?? {}).length > 0;
  if (headers !== undefined) checkHeaders(headers);
  else if (hadHeaders && new URL(url).origin !== new URL(before.url).origin)
    throw invalidArgument('url: the custom headers belong to another origin; specify them again or remove them');
  const kept = headers ?? before.headers ?? {};
  return {
    ...((hadHeaders || Object.keys(kept).length > 0) && { headers: kept }),
    ...(uniqueIds !== undefined && uniqueIds !== (before.uniqueIds ?? false) && { uniqueIds }),
  };
}

function checkUrl(text: string): void {
  const url = text.length <= LIMITS.webhookUrlLength && URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol))
    throw invalidArgument(`url: must be an http or https URL of at most ${LIMITS.webhookUrlLength} characters`);
  if (url.username !== '' || url.password !== '')
    throw invalidArgument(
      'url: must not contain a user or password; send credentials in an Authorization header instead',
    );
}

function checkOneOf(field: string, value: string, known: readonly string[]): void {
  if (known.includes(value)) return;
  throw invalidArgument(`${field}: ${JSON.stringify(value)} is not one of ${known.join(', ')}`);
}
