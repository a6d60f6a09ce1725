/**
 * What the events of one chat imply, and where they break the guarantees of tasks. It shares no code with the fold.
 * A message's text is also its id. A chat outlasts its run: once that has expired, a message can start another.
 */

export interface Reply {
  readonly text: string;
  /** The step's idempotency key. */
  readonly key: string;
  /** Differs for each call of a step. */
  readonly call: number;
}

interface Message {
  readonly text: string;
  readonly hasStart: boolean;
  /** The run's restarts when the message was stored. */
  readonly restarts: number;
  /** A draft is stored even if its run has ended, and perhaps expired. A run that has succeeded ignores it. */
  readonly isOptional: boolean;
}

export class Chat {
  readonly id: string;
  readonly violations: string[] = [];
  readonly lines: string[] = [];
  state: 'missing' | 'open' | 'cancelled' | 'ended' = 'missing';
  restarts = 0;
  /** The messages without a reply, oldest first. */
  queue: Message[] = [];
  /** The replies since the last restart. */
  replies: Reply[] = [];
  readonly progress: unknown[] = [];
  /** The messages for which `send()` has returned true, or whose draft was appended. */
  readonly accepted = new Set<string>();
  /** The messages that `info()` has listed as unread after an end. */
  readonly shown = new Set<string>();
  /** By message, the id of its first event. */
  readonly stored = new Map<string, string>();
  /** The messages that were sent again after their event had expired, and so may be handled twice. */
  readonly forgotten = new Set<string>();
  /** The first event of the base that the last `end` names. */
  endBaseId: string | undefined;
  /** How many values of the progress a later step or wait follows. A crash can repeat only the others. */
  private settledProgress = 0;
  private hasSucceeded = false;
  /** By key, the first event of each base. */
  private readonly bases = new Map<string, string>();
  /** The messages that were unread when their run expired. */
  private readonly expired: Message[] = [];
  /** By idempotency key, the reply and the event that first had it. */
  private readonly recorded = new Map<string, Reply & { id: string }>();
  private readonly calls: (Reply & { sinceId: string })[] = [];

  constructor(id: string) {
    this.id = id;
  }

  add(event): void {
    const { id, type, parentId } = event;
    const text = event.text();
    this.lines.push(`${id} ${type} ${text.replaceAll(/~{20,}/g, '~').slice(0, type === 'base' ? 0 : 1500)}`);
    const report = (what: string) => this.violations.push(`${type} ${id} ${what}`);
    if (type === 'start') {
      if (this.state !== 'missing' && this.state !== 'ended') report('replaces an open run');
      this.expired.push(...this.queue);
      Object.assign(this, { state: 'open', restarts: 0, queue: [], replies: [] });
    } else if (type === 'signal') this.addMessage(id, event.json(), report);
    else if (type === 'base')
      this.bases.getOrInsert(
        event.tags.find((tag) => /^task-base:./.test(tag)),
        id,
      );
    else if (type === 'cancel' && this.state === 'open') this.state = 'cancelled';
    else if (['began', 'step', 'wait', 'end'].includes(type)) {
      // A worker's `wait` is the response to a job. Any other opens the run again.
      if (type === 'wait' && parentId === undefined) {
        if (this.state === 'open') report('reopens an open run');
        this.state = 'open';
      }
      if (this.state === 'ended') report('follows the end');
      const record = type === 'began' ? event.json().record : event.json();
      if (record !== undefined) this.addRecord(id, type, record, report);
    }
  }

  /** A run expires with its base. While its `end` is retained, it begins again with this record, not a start. */
  expireWithBase({ signals }): void {
    const isKept = ({ text }: Message) => signals?.some(([, , value]) => value === text) ?? true;
    this.expired.push(...this.queue.filter((message) => !isKept(message)));
    this.queue = this.queue.filter(isKept);
  }

  /** `sinceId` is the caller's claim, or else its job. */
  addCall(call: Reply, sinceId: string): void {
    this.calls.push({ ...call, sinceId });
  }

  private addMessage(id: string, { id: text, start }, report): void {
    if (this.stored.has(text)) return;
    this.stored.set(text, id);
    const isOptional = this.state !== 'open';
    if (isOptional && !text.startsWith('draft')) report(`was accepted by a run that is ${this.state}`);
    if (isOptional && this.state === 'ended' && this.hasSucceeded) return;
    this.queue.push({ text, hasStart: start !== undefined, restarts: this.restarts, isOptional });
  }

  private addRecord(id: string, type: string, record, report): void {
    const { steps = [], restarts = 0, outcome, earlier = [], progress } = record;
    const isAdvance = type === 'step' ? steps.length > 0 : type === 'wait' && record.waitingFor !== undefined;
    const before = this.progress.length;
    if (type === 'step' && progress !== undefined)
      for (const [value] of [...earlier, progress]) {
        if (this.progress.slice(0, this.settledProgress).includes(value)) report(`repeats the progress ${value}`);
        this.progress.push(value);
      }
    if (isAdvance) this.settledProgress = before;
    if (type !== 'step' && restarts !== this.restarts) {
      if (restarts !== this.restarts + 1) report(`has ${restarts} restarts after ${this.restarts}`);
      Object.assign(this, { restarts, replies: [] });
    }
    for (const { kind, value } of steps) if (kind === 'run' && value !== undefined) this.addReply(id, value, report);
    if (type !== 'end') return;
    const expected = this.state === 'cancelled' ? 'cancelled' : 'succeeded';
    if (outcome.state !== expected) report(`has ${outcome.state}: ${outcome.error?.message}`);
    this.state = 'ended';
    this.endBaseId = this.bases.get(`task-base:${record.base?.key}`);
    this.hasSucceeded = outcome.state === 'succeeded';
    if (!this.hasSucceeded) return;
    for (const { text, hasStart, restarts: since } of this.queue)
      if (hasStart && since === restarts) report(`does not start again for ${text}`);
  }

  /** The steps of a short `end` follow it in its batch. */
  private addReply(id: string, { text, key, call }: Reply, report): void {
    const known = this.recorded.get(key);
    if (known !== undefined) {
      if (known.call !== call) report(`changes the reply to ${known.text}`);
      return;
    }
    this.recorded.set(key, { id, text, key, call });
    this.replies.push({ text, key, call });
    const at = this.queue.findIndex((message) => message.text === text);
    if (at === -1 && !this.forgotten.has(text)) report(`handles ${text}, which is not unread`);
    for (const skipped of this.queue.splice(0, at + 1).slice(0, -1)) report(`handles ${text} before ${skipped.text}`);
  }

  /** The checks that need all events. */
  finish(): void {
    const report = (what: string) => this.violations.push(what);
    if (this.state === 'open' || this.state === 'cancelled') report('has no end');
    for (const text of this.accepted) if (!this.stored.has(text)) report(`${text} was accepted, but not stored`);
    for (const { text, isOptional } of [...this.expired, ...this.queue])
      if (!isOptional && !this.shown.has(text)) report(`${text} was neither handled nor shown as unread`);
    const keys = new Map<string, string>();
    for (const { text, key, sinceId } of this.calls) {
      if (keys.getOrInsert(text, key) !== key && !this.forgotten.has(text)) report(`${text} has two idempotency keys`);
      // A zombie may repeat a step that a later claim has recorded.
      const { id = sinceId } = this.recorded.get(key) ?? {};
      if (id < sinceId) report(`${sinceId} repeats the reply to ${text}, which ${id} has recorded`);
    }
  }
}
