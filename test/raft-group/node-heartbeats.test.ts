import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId } from '../../src/base/index.ts';
import { NodeHeartbeats } from '../../src/raft-group/host/node-heartbeats.ts';
import { Deadlines } from '../../src/raft-group/index.ts';
import { ManualClock } from '../support/fakes/manual-clock.ts';

const [one, two] = [actorId(1), actorId(2)];

/** Records the heartbeats that a node sends to `two` and the presence changes that it reports. */
class Watching {
  readonly said: string[] = [];
  readonly heartbeats: NodeHeartbeats;
  private readonly clock = new ManualClock();

  constructor() {
    this.heartbeats = new NodeHeartbeats({
      clock: this.clock,
      deadlines: new Deadlines(this.clock, 50),
      silenceMs: 900,
      watched: () => [two],
      heartbeat: (to) => this.said.push(`heartbeat to ${to}`),
      onPresence: (peer, state) => this.said.push(`${peer} ${state}`),
    });
  }

  /** Advances time and returns what was recorded since the previous call. */
  after(ms: number): string[] {
    for (let passed = 0; passed < ms; passed += 10) {
      this.clock.stall(10);
      this.clock.runTimers();
    }
    return this.said.splice(0);
  }
}

test('reports a peer as silent once after the silence timeout, and as present when it returns', () => {
  const watching = new Watching();
  const told = (ms: number): string[] => watching.after(ms).filter((each) => !each.startsWith('heartbeat'));
  watching.heartbeats.heard(one);
  watching.heartbeats.heard(two);
  assert.deepEqual(told(500), ['1 present', '2 present']);
  watching.heartbeats.heard(one);
  assert.deepEqual(told(390), []);
  assert.deepEqual(told(10), ['2 silent']);
  assert.deepEqual(told(490), []);
  assert.deepEqual(told(10), ['1 silent']);
  watching.heartbeats.heard(two);
  assert.deepEqual(told(10), ['2 present']);
});

test('sends three heartbeats per silence timeout, but none before it has heard from a peer', () => {
  const watching = new Watching();
  assert.deepEqual(watching.after(2000), []);
  watching.heartbeats.heard(one);
  assert.deepEqual(watching.after(10), ['1 present', 'heartbeat to 2']);
  assert.deepEqual(watching.after(600), ['heartbeat to 2', 'heartbeat to 2']);
});

test('heartbeats are aligned to wall-clock time, regardless of when they started', () => {
  const momentsAfter = (begunMs: number): number[] => {
    const watching = new Watching();
    watching.after(begunMs);
    watching.heartbeats.heard(one);
    watching.after(200 - begunMs);
    return Array.from({ length: 60 }, (_, step) => step).filter(() => watching.after(10).length > 0);
  };
  assert.equal(momentsAfter(0).length, 2);
  assert.deepEqual(momentsAfter(170), momentsAfter(0));
});
