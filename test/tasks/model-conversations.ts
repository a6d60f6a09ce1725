/**
 * Random chats under the random faults of model-faults.ts, in a stream with retention. They get repeated messages,
 * restart, report progress, and grow past one event. model-chat.ts checks their events.
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import { defineTask } from '../../src/client/index.ts';
import { ifRemoved } from '../../src/tasks/index.ts';
import { startTestCluster } from '../support/in-memory.ts';
import { until } from '../support/until.ts';
import { currentAttempt } from './interruptible.ts';
import { Chat } from './model-chat.ts';
import { ALL, FaultModel } from './model-faults.ts';
import { HOUR } from './support.ts';

/** Two timers, under each of the limits. */
const PERIOD_MS = 2 * HOUR;
const LIMITS = { 'max-age': { maxAgeMs: PERIOD_MS }, 'max-events': { maxEvents: 150 }, 'max-bytes': { maxBytes: 2e6 } };
export const LIMIT_NAMES = Object.keys(LIMITS);
/** Each of these batches exceeds a third of the size limits. */
const FILLER = Array.from({ length: 60 }, () => ({ namespace: '/other', data: 'x'.repeat(12_000) }));
/** The lengths of replies: a record that stays whole, one that soon needs a base, and one that needs it at once. */
const LENGTHS = [10, 7000, 20_000];
/** Three of these exceed one event. */
const HUGE_LENGTH = 360_000;
const CHAT = defineTask('chat', { backoffMs: 5000, signals: { message: z.string() } });
const WITH_DUE_COPIES = [ALL, `/$due${ALL}`];

/** The client's side of a chat. */
interface Session {
  readonly chat: Chat;
  readonly run;
  readonly start: { input: object; tags: string[] };
  readonly sent: string[];
  readonly writes: Set<Promise<unknown>>;
  readonly followed: { value: unknown; cursor: string }[];
  following?: Promise<void> | undefined;
  /** Once the erasure is complete, an event id that none of the chat's events may follow. */
  erasure?: string;
}

class ConversationModel extends FaultModel {
  /** By namespace. */
  private readonly sessions = new Map<string, Session>();
  private readonly stopped = new AbortController();
  private lastSeenId = '';

  protected work(client, options): Promise<unknown> {
    return client.task(CHAT).work((input, step) => this.handle(input, step), options);
  }

  private async handle(input, step) {
    const { turns, length, timeoutMs, pauseMs, isEndless } = input;
    const attempt = currentAttempt.getStore();
    const { chat } = this.sessions.get(attempt.namespace);
    const padding = '~'.repeat(length);
    for (let turn = 0; turn < turns; turn++) {
      const text = await step.waitFor('message', { timeoutMs });
      if (text === undefined) return 'quiet';
      const reply = await step.run(`reply-${turn}`, ({ idempotencyKey: key }) => {
        const call = { text, key, call: this.count('step calls') };
        chat.addCall(call, attempt.claimId || attempt.jobId);
        for (const token of ['a', 'b']) void step.progress(`token ${token} of call ${call.call}`);
        return { ...call, padding };
      });
      if (reply.text !== text || reply.padding !== padding) chat.violations.push(`${text} got the reply ${reply.text}`);
      await step.progress(`replied in call ${reply.call}`);
      if (turn === 1) await step.sleep('pause', pauseMs);
    }
    return isEndless ? step.restart(input) : 'done';
  }

  private open(id: string, isHuge: boolean): Session {
    const input = {
      turns: isHuge ? 4 : this.pick([1, 2, 3, 6]),
      length: isHuge ? HUGE_LENGTH : this.pick(LENGTHS),
      timeoutMs: this.pick(isHuge ? [2] : [0, 0.2, 2, 2, 3]) * PERIOD_MS,
      pauseMs: this.pick([0, 20_000, 0.7 * PERIOD_MS]),
      isEndless: this.below(2) === 0,
    };
    const run = this.client.task(CHAT).get(id);
    const start = { input, tags: [`run:${id}`] };
    const session = { chat: new Chat(id), run, start, sent: [], writes: new Set(), followed: [] };
    this.sessions.set(`/_tasks/chat/${id}`, session);
    return session;
  }

  /** The race between a message and the end of its run lasts for only one call. */
  protected override operationOdds(point: string): number {
    return point === 'before end' ? 2 : 25;
  }

  protected operateOn(namespace: string): Promise<void> {
    return this.operate(this.sessions.get(namespace));
  }

  private async operate(session: Session): Promise<void> {
    const { chat, run, sent } = session;
    if (session.erasure !== undefined) return;
    if (this.below(40) === 0) return await this.perform(chat.id, () => this.erase(session));
    const send = (hasStart: boolean) => () => this.send(session, this.newText(session), hasStart);
    const resend = () => this.send(session, this.pick(sent.slice(-3)), this.below(2) === 0);
    const reopen = async () => {
      if ((await run.cancel()) === 'cancelled') await run.retry().then(() => this.count('retries'));
    };
    const draft = () => this.draft(session);
    await this.write(session, this.pick([send(true), send(true), send(true), send(false), resend, draft, reopen]));
  }

  private async write({ chat, writes }: Session, operation): Promise<void> {
    const done = this.perform(chat.id, () => operation().catch(this.ifFull));
    writes.add(done);
    await done;
    writes.delete(done);
  }

  /** A stream with a size limit refuses appends while its jobs are unfinished. */
  private readonly ifFull = (error): void => {
    if (error.reason !== 'STREAM_FULL') throw error;
    this.count('refusals of a full stream');
  };

  private newText({ sent }: Session): string {
    sent.push(`message ${this.count('messages')}`);
    return sent.at(-1);
  }

  /** Sends the message once, or twice at the same time. */
  private async send({ chat, run, start }: Session, text: string, hasStart: boolean): Promise<void> {
    const once = async () => {
      if (await run.send('message', text, { id: text, start: hasStart ? start : undefined })) chat.accepted.add(text);
    };
    const results = await Promise.allSettled(this.pick([[once], [once, once]]).map((each) => each()));
    for (const { status, reason } of results) if (status === 'rejected') throw reason;
  }

  /** A draft is recognized only until the run restarts, so its repetition is in the same batch. */
  private async draft({ chat, run, start: { tags } }: Session): Promise<void> {
    const text = `draft ${this.count('drafts')}`;
    const draft = run.draft('message', text, { id: text, tags });
    await this.client.append(this.pick([[draft], [draft, { namespace: '/other' }, draft]]));
    chat.accepted.add(text);
  }

  /** Waits for the client's own writes, because a message with `start` would rightly begin a new run. */
  private async erase(session: Session): Promise<void> {
    session.erasure = 'unfinished';
    await Promise.all(session.writes);
    await this.eraseRun(session.chat.id);
    const onStarted = ({ endId }) => Object.assign(session, { erasure: endId });
    await Array.fromAsync(this.client.read({ backwards: true, limit: 1, onStarted }));
  }

  private async observe(): Promise<void> {
    for await (const event of this.client.tail({ glob: ALL, signal: this.stopped.signal })) {
      const { id, namespace, type } = event;
      const session = this.sessions.get(namespace);
      const { chat, erasure } = session;
      // A cancellation has no data, and so does not have the run's tags.
      if (type !== 'cancel' && id > (erasure || id)) this.violations.push(`${type} ${id} follows ${chat.id}'s erasure`);
      if (type === 'signal') await this.checkRepetition(chat, event);
      if (type === 'wait' && chat.state === 'ended' && chat.endBaseId && !(await this.isRetained(chat.endBaseId)))
        chat.expireWithBase(event.json());
      if (type === 'base' && event.text().startsWith('0 ')) this.count('bases');
      if (type === 'base' && event.text().startsWith('4 ')) this.count('bases above one event');
      const { restarts } = chat;
      chat.add(event);
      if (chat.restarts > restarts) this.count('restarts');
      if (type === 'start' || type === 'end') this.count(`${type}s`);
      if (type === 'end' && chat.queue.length > 0) void this.perform(chat.id, () => this.noteUnread(session));
      if (erasure === undefined) session.following ??= this.follow(session);
      this.lastSeenId = id;
    }
  }

  private async isRetained(id: string): Promise<boolean> {
    const events = await Array.fromAsync(this.client.read({ startAt: id, endAt: id })).catch(ifRemoved(Array));
    return events.length > 0;
  }

  private async checkRepetition(chat: Chat, event): Promise<void> {
    const { id: text } = event.json();
    const firstId = chat.stored.get(text);
    if (firstId === undefined || text.startsWith('draft')) return;
    if (await this.isRetained(firstId))
      chat.violations.push(`signal ${event.id} repeats ${firstId}, which is retained`);
    chat.forgotten.add(text);
    this.count('repetitions after expiry');
  }

  private async noteUnread({ chat, run }: Session): Promise<void> {
    for (const { id, isRead } of (await run.info()).signals) if (!isRead) chat.shown.add(id);
  }

  /** Follows the chat's progress through ends and expiries, and often resumes from its cursor. */
  private async follow(session: Session): Promise<void> {
    const { chat, run, followed } = session;
    const { signal } = this.stopped;
    await sleep(0);
    let after = followed.at(-1)?.cursor;
    try {
      while (session.erasure === undefined && followed.length < chat.progress.length) {
        const before = followed.length;
        try {
          for await (const update of run.progress({ after, signal })) {
            followed.push(update);
            after = update.cursor;
            if (this.below(4) === 0) break;
          }
          if (followed.length === before) throw new Error('it ended before the last value');
        } catch (error) {
          if (error.code !== 'POSITION_REMOVED' || after === undefined) throw error;
          after = undefined;
        }
      }
    } catch (error) {
      if (!signal.aborted) chat.violations.push(`progress() has failed: ${error}`);
    }
    session.following = undefined;
  }

  private async catchUp(): Promise<void> {
    const newest = () => Array.fromAsync(this.client.read({ glob: ALL, backwards: true, limit: 1 }));
    const hasSeenAll = async () => (await newest().catch(ifRemoved(newest))).every(({ id }) => id <= this.lastSeenId);
    await until('the model has seen all events', hasSeenAll, { everyMs: 1, state: () => this.violations.join('\n') });
  }

  /** Compares `info()` with the events. Only a run that has ended may be missing. */
  private async audit(): Promise<void> {
    await this.catchUp();
    const sessions = [...this.sessions.values()];
    const lengths = sessions.map(({ chat }) => chat.lines.length);
    const missing = (error) => assert.equal(error.code, 'NOT_FOUND', error);
    const infos = await Promise.all(sessions.map(({ run }) => run.info().catch(missing)));
    await this.catchUp();
    for (const [at, { chat }] of sessions.entries()) {
      if (chat.lines.length !== lengths[at]) continue;
      const info = infos[at];
      if (info === undefined) {
        if (chat.state === 'open' || chat.state === 'cancelled') chat.violations.push('is lost');
        continue;
      }
      this.count('audits');
      const isCompared = (text) => !chat.forgotten.has(text);
      const replies = info.steps.flatMap(({ kind, result }) => (kind === 'run' && result?.text) || []);
      // A wait may have taken a message whose reply is not recorded yet.
      const others = info.signals.map(({ id }) => id).filter((text) => !replies.includes(text));
      const found = [replies, others.filter(isCompared)];
      const texts = (list) => list.map(({ text }) => text);
      const expected = [texts(chat.replies), texts(chat.queue).filter(isCompared)];
      if (!isDeepStrictEqual(found, expected))
        chat.violations.push(`info() has ${JSON.stringify(found)} instead of ${JSON.stringify(expected)}`);
    }
  }

  /** Lets time pass, while other events push those of the chats towards the size limits. */
  private async pass(ms: number): Promise<void> {
    await this.client.append(FILLER).catch(this.ifFull);
    await this.cluster.advanceTime(ms);
  }

  private async round(round: number): Promise<void> {
    const { cluster } = this;
    const greet = async (session: Session, count: number) => {
      for (let left = count; left > 0 && session.erasure === undefined; left--)
        await this.write(session, () => this.send(session, this.newText(session), true));
    };
    const operate = (count: number) =>
      Array.from({ length: count }, () => this.operate(this.pick([...this.sessions.values()])));
    const isHuge = round % 3 === 0;
    await Promise.all([greet(this.open(`${round}-0`, isHuge), 3), greet(this.open(`${round}-1`, false), 2)]);
    const operations = operate(6);
    await sleep(this.below(20));
    const fault = this.pick(['failover', 'deployment', 'outage']);
    this.count(`${fault}s`);
    if (fault === 'failover') await cluster.restart(cluster.leader());
    else if (fault === 'deployment') {
      await this.workers.shift()?.();
      this.startWorker();
    } else {
      await Promise.all(this.workers.splice(0).map((stop) => stop()));
      await this.catchUp();
      await this.pass(this.pick([0.5, 2]) * PERIOD_MS);
      await this.audit();
      operations.push(...operate(2));
      this.startWorker();
      this.startWorker();
    }
    await Promise.all(operations);
    await this.pass(this.pick([0.01, 0.4, 1.1]) * PERIOD_MS);
    await this.audit();
  }

  /** Ends the faults. Every chat then ends after its timeout, and expires. */
  private async finish(): Promise<void> {
    await this.endFaults();
    const left = () => Array.fromAsync(this.client.read({ glob: WITH_DUE_COPIES, limit: 1 })).catch(ifRemoved(left));
    for (let rounds = 30; rounds > 0 && (await left()).length > 0; rounds--) {
      await this.pass(PERIOD_MS);
      await this.audit();
    }
    for (const { id, type, namespace } of await left()) this.violations.push(`${type} ${id} of ${namespace} is kept`);
    await this.finishOperations();
    const { backlog, parked } = await this.client.group('task.chat').info();
    if (backlog + parked > 0) this.violations.push(`${backlog} jobs are unfinished, and ${parked} are parked`);
  }

  private check(): void {
    for (const { chat, followed, erasure } of this.sessions.values()) {
      if (erasure !== undefined) continue;
      chat.finish();
      const values = followed.map(({ value }) => value);
      if (!isDeepStrictEqual(values, chat.progress))
        chat.violations.push(`progress() has yielded ${values} instead of ${chat.progress}`);
      if (chat.violations.length > 0)
        this.violations.push(`${chat.id}: ${[...new Set(chat.violations)].join('; ')}\n${chat.lines.join('\n')}`);
    }
    assert.ok(this.violations.length === 0, this.violations.join('\n\n'));
  }

  async run(limit: string, rounds: number): Promise<void> {
    await this.client.setStream(LIMITS[limit]);
    const observing = this.observe().catch((error) => {
      if (!this.stopped.signal.aborted) this.violations.push(`the model could not follow the stream: ${error}`);
    });
    try {
      this.startWorker();
      this.startWorker();
      for (let round = 0; round < rounds; round++) await this.round(round);
      await this.finish();
      this.check();
    } finally {
      this.stopped.abort();
      const following = this.sessions.values().map((session) => session.following);
      await Promise.all([observing, ...following, ...this.workers.map((stop) => stop())]);
    }
  }
}

/** Rejects with the violations, and the events of their chats. Otherwise returns what has happened. */
export async function runConversations(seed: number, limit: string, rounds = 6): Promise<string> {
  await using cluster = await startTestCluster({ nodes: 3 });
  const model = new ConversationModel(cluster, seed);
  await model.run(limit, rounds);
  return model.summary();
}
