import { withTimeout } from '../../async/index.ts';
import { FlotillaError, ignoreFailure, LIMITS } from '../../base/index.ts';
import { type AppendCondition, type LastEvent, matchesItems } from '../../event/index.ts';
import type { Clock } from '../../raft-group/index.ts';

/** The conditional append of an aggregate's command. */
export interface CommandAppend {
  readonly conditions: readonly AppendCondition[];
  readonly events: readonly LastEvent[];
  readonly bytes: number;
}

interface Turn {
  readonly command: CommandAppend;
  readonly startMs: number;
  endMs: number;
  readonly used: Promise<void>;
  readonly use: () => void;
}

export interface CommandTurnsOptions {
  readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  /** Resolves when a read would return the batches that have been proposed so far. */
  readonly whenReadable: () => Promise<unknown>;
}

/** Each command is matched against every turn, so larger commands neither get a turn nor wait for one. */
const MATCHING = { turns: 32, steps: 32, characters: 2048 };
/** Delayed commands occupy the node's append window, which all streams share. Further ones do not wait. */
const DELAYED = { bytes: 512 * 1024, overheadBytes: 2048 };

/**
 * Gives a slow command the time for one attempt, by delaying its rivals. Only the leader can do this, because a client
 * that always wins never learns of the others. Turns only affect timing, so they are not replicated.
 */
export class CommandTurns {
  private readonly options: CommandTurnsOptions;
  private readonly turns = new Map<number, Turn>();
  private delayedBytes = 0;

  constructor(options: CommandTurnsOptions) {
    this.options = options;
  }

  /** Whether an append must use {@link run}. Only commands report an erasure generation, and they are unordered. */
  concern([first]: readonly AppendCondition[]): boolean {
    if (first?.terms.erasureGeneration === undefined || first.terms.turn === undefined) return false;
    return this.turns.size > 0 || first.terms.turn.durationMs > 0;
  }

  /** Calls `append` after the turns of the command's rivals. If it then loses, reserves the turn that it asks for. */
  async run<Result>(command: CommandAppend, append: () => Promise<Result>): Promise<Result> {
    const request = command.conditions[0]?.terms.turn;
    if (request === undefined || !isSmall(command)) return await append();
    // Turns that start later do not count, which limits the delay to that of one turn.
    const rivals = this.rivalsOf(command, request.commandId);
    if (rivals.length > 0) await this.delay(command, rivals, request.patienceMs);
    let isReserved = false;
    try {
      return await append();
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code !== 'CONDITION_FAILED' || error.reason) throw error;
      isReserved = this.reserve(command, request.commandId, request.durationMs);
      if (!isReserved) throw error;
      // The next attempt must see the rivals that were already in flight.
      await withTimeout(LIMITS.commandTurnMs, this.options.whenReadable().catch(ignoreFailure), this.options.clock);
      throw new FlotillaError(error.code, error.message, { reason: 'TURN_RESERVED' });
    } finally {
      if (!isReserved) this.end(request.commandId);
    }
  }

  /** A command that loses during its turn keeps it, if the limit leaves time for another attempt. */
  private reserve(command: CommandAppend, id: number, durationMs: number): boolean {
    if (durationMs === 0 || this.rivalsOf(command, id).length > 0) return false;
    const nowMs = this.options.clock.nowMs();
    const endMs = nowMs + Math.min(durationMs, LIMITS.commandTurnMs);
    const own = this.turns.get(id);
    if (own !== undefined) {
      if (endMs > own.startMs + LIMITS.commandTurnMs) return false;
      own.endMs = endMs;
      return true;
    }
    if (this.turns.size >= MATCHING.turns) return false;
    const { promise: used, resolve: use } = Promise.withResolvers<void>();
    this.turns.set(id, { command, startMs: nowMs, endMs, used, use });
    return true;
  }

  /** The conflict must be mutual, so that a caller can delay only commands that its own events would make fail. */
  private rivalsOf(command: CommandAppend, ownId: number): [number, Turn][] {
    const nowMs = this.options.clock.nowMs();
    for (const [id, { endMs }] of this.turns) if (endMs <= nowMs) this.end(id);
    return [...this.turns].filter(
      ([id, turn]) => id !== ownId && defeats(command, turn.command) && defeats(turn.command, command),
    );
  }

  private async delay(command: CommandAppend, rivals: readonly [number, Turn][], patienceMs: number): Promise<void> {
    const { clock } = this.options;
    const bytes = command.bytes + DELAYED.overheadBytes;
    if (this.delayedBytes + bytes > DELAYED.bytes) return;
    const deadlineMs = clock.nowMs() + patienceMs;
    const leftMs = ({ endMs }: Turn): number => Math.ceil(Math.min(endMs, deadlineMs) - clock.nowMs());
    this.delayedBytes += bytes;
    for (const [id, turn] of rivals)
      while (this.turns.get(id) === turn && leftMs(turn) > 0) await withTimeout(leftMs(turn), turn.used, clock);
    this.delayedBytes -= bytes;
  }

  private end(id: number): void {
    this.turns.get(id)?.use();
    this.turns.delete(id);
  }
}

/** The events of a large batch are not listed. */
function isSmall({ conditions, events }: CommandAppend): boolean {
  return (
    events.length > 0 &&
    conditions.reduce((sum, { steps }) => sum + steps, 0) <= MATCHING.steps &&
    events.reduce((sum, { namespace }) => sum + namespace.length, 0) <= MATCHING.characters
  );
}

function defeats({ events }: CommandAppend, { conditions }: CommandAppend): boolean {
  return conditions.some(({ namespaces, items }) =>
    events.some((event) => namespaces.matches(event.namespace) && (items === undefined || matchesItems(items, event))),
  );
}
