/**
 * Randomly adds, removes, crashes, replaces and isolates nodes. After the faults stop, the member list, all Raft
 * configurations and the states of all nodes must agree.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  type ActorId,
  actorId,
  FlotillaError,
  groupId,
  type Member,
  present,
  seededRandom,
} from '../../src/base/index.ts';
import { CLUSTER_GROUP } from '../../src/cluster/index.ts';
import { addMember, type MembersView, removeMember } from '../../src/service/context/members.ts';
import { memberOf } from '../support/fakes/group-parts.ts';
import { CLUSTER_ID, TestCluster } from '../support/fakes/test-cluster.ts';
import { scaled } from '../support/scale.ts';

const SEEDS = Number(process.env['GROUP_ZERO_SEEDS'] ?? scaled(15, 90));
const STEPS = 40;
const STREAM = groupId(1);
const SPARES = [4, 5, 6];

class Run {
  readonly cluster: TestCluster;
  readonly counts = { takenIn: 0, removed: 0, replaced: 0, crashes: 0, cuts: 0 };
  private readonly random: () => number;
  /** The current instance of each actor id. */
  private readonly members = new Map<number, Member>(
    [1, 2, 3, ...SPARES].map((actor) => [actor, memberOf(actorId(actor))]),
  );
  private lossRate = 0;
  private instances = 0;

  constructor(seed: number) {
    this.random = seededRandom(seed);
    this.cluster = new TestCluster({
      reconciles: true,
      quiescence: true,
      spares: SPARES,
      random: seededRandom(seed + 2 ** 20),
    });
    this.cluster.loses = () => this.lossRate > 0 && this.random() < this.lossRate;
  }

  async act(): Promise<void> {
    this.lossRate = this.random() < 0.3 ? 0.1 : 0;
    const actor = 1 + Math.floor(this.random() * this.members.size);
    const choice = this.random();
    if (choice < 0.25) this.addMember(actor);
    else if (choice < 0.4) this.remove(actor);
    else if (choice < 0.5) this.replace(actor);
    else if (choice < 0.6) this.crash(actor);
    else if (choice < 0.7) this.cut(actor);
    else if (choice < 0.85) this.heal();
    await this.cluster.advance(50 + Math.floor(this.random() * 800));
  }

  /** Restarts all nodes, stops message loss and waits for the cluster to converge. */
  async settle(): Promise<void> {
    this.lossRate = 0;
    this.heal();
    const { cluster } = this;
    // A joining node keeps retrying its request.
    for (let rounds = 0; this.disagreement !== undefined && rounds < 120; rounds++) {
      this.askAgain();
      await cluster.advance(1000);
    }
    assert.equal(this.disagreement, undefined);
  }

  private askAgain(): void {
    const { leader } = this;
    if (leader === undefined) return;
    for (const holder of this.clusterOn(leader).state.members) {
      const member = present(this.members.get(holder.actor), 'unknown member');
      if (member.instance !== holder.instance) this.takeSeat(member, holder.instance);
    }
  }

  /** Describes why the cluster has not converged yet, or is undefined if it has. */
  get disagreement(): string | undefined {
    const leader = this.leader;
    if (leader === undefined) return 'group 0 has no leader';
    const { members, clusterId } = this.clusterOn(leader).state;
    if (clusterId === '') return 'the cluster is not founded';
    if (members.some(({ isLeaving }) => isLeaving)) return 'a member is leaving';
    const seats = members.map(({ actor, instance }) => `${actor}:${instance}`).join();
    for (const { actor } of members) {
      const node = this.cluster.nodes.get(actor);
      if (node === undefined) return `member ${actor} is not running`;
      if (JSON.stringify(this.clusterOn(actor).state) !== JSON.stringify(this.clusterOn(leader).state))
        return `the state of node ${actor} differs`;
      for (const id of [CLUSTER_GROUP, STREAM]) {
        const { membership, leader: known } = present(node.groups.group(id), 'the node does not host the Raft group');
        const named = membership.members.map((seat) => `${seat.actor}:${seat.instance}`).join();
        if (named !== seats) return `group ${id} on node ${actor} lists ${named}, but the members are ${seats}`;
        if (membership.voters.length !== members.length) return `group ${id} still has learners`;
        if (known === undefined) return `group ${id} has no leader at node ${actor}`;
      }
    }
    return undefined;
  }

  private clusterOn(actor: number) {
    return this.cluster.node(actor).cluster;
  }

  /** The leader of group 0 with the highest term. */
  private get leader(): ActorId | undefined {
    return [...this.cluster.nodes.keys()]
      .filter((actor) => this.clusterOn(actor).group.role === 'leader')
      .sort((a, b) => this.clusterOn(b).group.term - this.clusterOn(a).group.term)[0];
  }

  private viewOf(actor: ActorId): MembersView {
    return {
      self: present(this.members.get(actor), 'unknown member'),
      clusterId: CLUSTER_ID,
      cluster: this.clusterOn(actor),
      stream: undefined,
      groups: [...this.cluster.node(actor).groups.all],
      isLinked: (seat) => this.cluster.node(actor).running.isLinkedWith(seat),
      addressOf: () => undefined,
      vouch: (claim) => ({ ...claim, by: 'key', signature: 'signature' }),
    };
  }

  /** Whether the node is running and, if it is a member, still has that member's instance. */
  private isItself(actor: number): boolean {
    const running = this.cluster.nodes.get(actorId(actor))?.identity;
    const leader = this.leader;
    const state = leader === undefined ? undefined : this.clusterOn(leader).state;
    const known = state?.members.find((member) => member.actor === actor);
    return running !== undefined && (known === undefined || known.instance === running.instance);
  }

  /** Whether there are at least three members, and all are running and are voters in every Raft group. */
  private isWhole(leader: number): boolean {
    const { members } = this.clusterOn(leader).state;
    const groups = [...this.cluster.node(leader).groups.all].map(({ membership }) => membership);
    return (
      members.length >= 3 &&
      members.every(({ actor }) => this.isItself(actor)) &&
      groups.every((group) => group.outgoing.length === 0 && members.every(({ actor }) => group.voters.includes(actor)))
    );
  }

  /** Runs an operation on the leader and calls `done` on success. Rejections and unknown outcomes are ignored. */
  private attempt(run: (view: MembersView) => Promise<unknown>, done: () => void): void {
    const leader = this.leader;
    if (leader === undefined) return;
    void (async () => await run(this.viewOf(leader)))().then(done, (error: unknown) => {
      if (!(error instanceof FlotillaError)) this.cluster.node(leader).fatal.push(error);
    });
  }

  private addMember(actor: number): void {
    const member = present(this.members.get(actor), 'unknown member');
    if (!this.cluster.nodes.has(actorId(actor))) this.cluster.start(actor, member);
    this.attempt(
      (view) => addMember(view, member),
      () => this.counts.takenIn++,
    );
  }

  private remove(actor: number): void {
    this.attempt(
      (view) => removeMember(view, actor),
      () => this.counts.removed++,
    );
  }

  /** Wipes a node's disk and starts a new instance under its actor id, which requests to replace the old one. */
  private replace(actor: number): void {
    const before = present(this.members.get(actor), 'unknown member');
    const leader = this.leader;
    // Wiping a node of a degraded cluster could destroy the majority.
    if (leader === undefined || leader === actor || !this.isWhole(leader)) return;
    this.crash(actor);
    const member = { ...before, instance: String(++this.instances).padStart(32, 'f') };
    this.members.set(actor, member);
    this.cluster.emptyDisk(actor);
    this.cluster.start(actor, member);
    this.takeSeat(member, before.instance);
  }

  private takeSeat(member: Member, before: string): void {
    this.attempt(
      (view) => addMember(view, member, before),
      () => this.counts.replaced++,
    );
  }

  private crash(actor: number): void {
    if (!this.cluster.nodes.has(actorId(actor))) return;
    this.counts.crashes++;
    this.cluster.crash(actor, this.random() < 0.5 ? 'refused' : 'none');
  }

  private cut(actor: number): void {
    this.counts.cuts++;
    this.cluster.cut(actor);
  }

  private heal(): void {
    for (const [actor, member] of this.members)
      if (!this.cluster.nodes.has(actorId(actor))) this.cluster.start(actor, member);
    this.cluster.heal();
  }
}

test(`members, configurations and states converge after random faults (${SEEDS} seeds)`, async (t) => {
  const total = { takenIn: 0, removed: 0, replaced: 0, crashes: 0, cuts: 0 };
  const first = Number(process.env['GROUP_ZERO_FIRST'] ?? 1);
  for (let seed = first; seed < first + SEEDS; seed++) {
    const run = new Run(seed);
    try {
      for (let step = 0; step < STEPS; step++) await run.act();
      await run.settle();
      for (const { fatal } of run.cluster.nodes.values()) assert.deepEqual(fatal, []);
    } catch (cause) {
      throw new Error(
        `seed ${seed}: ${run.disagreement ?? 'converged'} (GROUP_ZERO_FIRST=${seed} GROUP_ZERO_SEEDS=1)`,
        {
          cause,
        },
      );
    }
    for (const [name, count] of Object.entries(run.counts)) total[name as keyof typeof total] += count;
  }
  t.diagnostic(JSON.stringify(total));
  // A few seeds may not exercise every operation.
  if (SEEDS < 15) return;
  for (const [name, count] of Object.entries(total)) assert.ok(count > 0, `the run never exercised: ${name}`);
});
