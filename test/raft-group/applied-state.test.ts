/** Tests checkpoints whose encoding spans several event loop iterations, while more records are applied. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { counter, groupId, type LogIndex, logIndex, term } from '../../src/base/index.ts';
import type { LogRecord } from '../../src/codecs/index.ts';
import { Inbox } from '../../src/raft-group/inbox.ts';
import { AppliedState } from '../../src/raft-group/log/applied-state.ts';
import type { CommittedRecord, StateMachine } from '../../src/state-machines/index.ts';
import { ManualClock } from '../support/fakes/manual-clock.ts';

const STEPS = 3;

/** A state machine that stores only its applied index and takes {@link STEPS} steps to encode. */
class LargeState implements StateMachine {
  appliedIndex: LogIndex;

  constructor(index: number) {
    this.appliedIndex = logIndex(index);
  }

  get expendableIndex(): LogIndex {
    return logIndex(0);
  }

  apply({ index }: CommittedRecord): void {
    this.appliedIndex = index;
  }

  encode(): Uint8Array {
    return Uint8Array.of(this.appliedIndex);
  }

  *encodeInSteps(): Generator<void, Uint8Array> {
    const bytes = this.encode();
    for (let step = 1; step < STEPS; step++) yield;
    return bytes;
  }
}

/** An `AppliedState` on an in-memory log, with a checkpoint due at each index in `boundaries`. */
class Applying {
  readonly clock = new ManualClock();
  readonly inbox = new Inbox();
  /** The checkpoints passed to storage, each with its log index and the applied index in its encoded state. */
  readonly stored: { readonly index: LogIndex; readonly state: number | undefined }[] = [];
  readonly state: AppliedState<LargeState>;

  constructor(...boundaries: number[]) {
    this.inbox.open({ turn: () => undefined, failed: (error) => assert.fail(String(error)) });
    this.state = new AppliedState<LargeState>({
      group: groupId(1),
      inbox: this.inbox,
      clock: this.clock,
      log: { hot: (from, to) => recordsFrom(from, to), read: () => [] },
      stored: {
        recovered: { state: Uint8Array.of(0) },
        checkpointDue: (from) => boundaries.map(logIndex).find((index) => index >= from),
      },
      storage: {
        persist: ([request]) => {
          const { checkpoint } = request ?? {};
          if (checkpoint !== undefined) this.stored.push({ index: checkpoint.index, state: checkpoint.state[0] });
          return Promise.resolve();
        },
      },
      kind: { decode: ([index = 0]) => new LargeState(index) },
    });
  }

  /** Commits each record in a separate inbox turn. */
  commit(through: number): void {
    for (let index = this.state.appliedIndex + 1; index <= through; index++)
      this.inbox.post(() => this.state.advance(logIndex(index)));
  }

  /** Runs queued callbacks until none are left. */
  settle(): void {
    while (this.clock.runSoon());
  }
}

function recordsFrom(from: LogIndex, to: LogIndex): LogRecord[] {
  return Array.from({ length: to - from + 1 }, (_, at) => {
    const place = { index: logIndex(from + at), term: term(1), firstCounter: counter(1), eventCount: 0, timeMs: 0 };
    const bytes = new Uint8Array(0);
    return { kind: 'no-op', previousChecksum: 0, checksum: 0, ...place, payload: bytes, bytes };
  });
}

test('a checkpoint has the state at its index, even if records are applied during encoding', () => {
  const applying = new Applying(2);
  applying.commit(3);
  assert.deepEqual(applying.stored, [], 'encoding takes several steps');
  applying.clock.runSoon();
  applying.commit(5);
  assert.equal(applying.state.appliedIndex, 5);
  applying.settle();
  assert.deepEqual(applying.stored, [{ index: 2, state: 2 }]);
});

test('checkpoints are stored in log order, even if one becomes due while another is being encoded', () => {
  const applying = new Applying(2, 4);
  applying.commit(6);
  assert.deepEqual(applying.stored, [{ index: 2, state: 2 }]);
  applying.settle();
  assert.deepEqual(applying.stored, [
    { index: 2, state: 2 },
    { index: 4, state: 4 },
  ]);
});

test('an unfinished checkpoint is discarded if a snapshot is installed or the Raft group stops', () => {
  const [replaced, stopped] = [new Applying(2), new Applying(2)];
  replaced.commit(3);
  replaced.state.replaceWith(new LargeState(9));
  stopped.commit(3);
  stopped.state.stop();
  for (const applying of [replaced, stopped]) {
    applying.settle();
    assert.deepEqual(applying.stored, []);
  }
});

/** Starts to catch up with 100 records, each of which takes a millisecond. */
function catchingUp(...boundaries: number[]): Applying {
  const applying = new Applying(...boundaries);
  const { state, inbox, clock } = applying;
  const { machine } = state;
  machine.apply = ({ index }) => {
    assert.equal(index, machine.appliedIndex + 1);
    machine.appliedIndex = index;
    clock.stall(1);
  };
  inbox.open({ turn: () => state.advance(logIndex(100), true), failed: (error) => assert.fail(String(error)) });
  inbox.post();
  return applying;
}

test('a backlog is applied in one time slice per event loop iteration, with all its checkpoints', () => {
  const applying = catchingUp(10, 42);
  applying.inbox.post();
  assert.equal(applying.state.appliedIndex, 5);
  applying.clock.runSoon();
  assert.equal(applying.state.appliedIndex, 10);
  applying.settle();
  assert.equal(applying.state.appliedIndex, 100);
  assert.deepEqual(
    applying.stored,
    [10, 42].map((index) => ({ index, state: index })),
  );
});

test('the rest of a backlog is discarded if a snapshot is installed between two time slices', () => {
  const applying = catchingUp();
  applying.state.replaceWith(new LargeState(200));
  applying.settle();
  assert.equal(applying.state.appliedIndex, 200);
});
