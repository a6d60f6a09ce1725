import { FlotillaError, LIMITS } from '../../base/index.ts';
import type { ConditionTerms, DerivedTag } from '../../event/index.ts';

/** Finds the stored events that a selection misses because they lack a derived tag. */
export interface TagCheck {
  /** Whether earlier checks have found nothing that the selection misses. */
  readonly isClear: boolean;
  /** Whether the leader can check the newer events with an append, and is unlikely to refuse it needlessly. */
  readonly suitsLeader: boolean;
  /** What the leader must check. Valid only while {@link isClear}. */
  readonly derivedTags: readonly DerivedTag[];
  /** Turns {@link suitsLeader} off for a while. */
  avoidLeader(): void;
  /**
   * Checks the events that were acknowledged before the call. Rejects with MIGRATION_NEEDED, or with the error of the
   * check. A call that accepts stale data waits only briefly.
   */
  run(signal: AbortSignal | undefined, mayBeStale?: boolean): Promise<void>;
  /** Like {@link run}, for a read that ends. Resolves with its result. */
  during<Result>(reading: Promise<Result>, signal: AbortSignal | undefined, mayBeStale?: boolean): Promise<Result>;
}

/** Keeps one call from appending on a condition that misses an untagged event. Usually, only the leader checks. */
export class TagGuard {
  private readonly checks: readonly TagCheck[];
  private readonly signal: AbortSignal | undefined;
  private checking: Promise<unknown> | undefined;

  constructor(checks: readonly TagCheck[], signal: AbortSignal | undefined) {
    this.checks = checks;
    this.signal = signal;
  }

  /** Returns undefined if the check can be left to the append. */
  begin(): Promise<unknown> | undefined {
    return this.checks.every((check) => check.isClear && check.suitsLeader) ? undefined : this.checked();
  }

  /** Checks once per call. The caller may ignore the result. */
  checked(): Promise<unknown> {
    return this.checking ?? this.checkAgain();
  }

  /** Call {@link begin} first, or {@link checked}. */
  async send<Result>(send: (derivedTags: readonly DerivedTag[]) => Promise<Result>): Promise<Result> {
    const { checks } = this;
    if (!checks.every(({ isClear }) => isClear)) await this.checkAgain();
    for (let refusals = 0; ; refusals++) {
      const left = checks.filter((check) => this.checking === undefined || (refusals < 2 && check.suitsLeader));
      const tags = [...new Set(left.flatMap((check) => check.derivedTags))];
      const fits = tags.length <= LIMITS.derivedTags;
      if (!fits) await this.checked();
      try {
        return await send(fits ? tags : []);
      } catch (error) {
        if (!(error instanceof FlotillaError) || error.reason !== 'UNTAGGED_EVENTS') throw error;
        // A steady writer could defer the append forever. What the check then misses is concurrent with the append.
        if (refusals > 0) for (const check of left) check.avoidLeader();
        await this.checkAgain();
      }
    }
  }

  private checkAgain(): Promise<unknown> {
    this.checking = Promise.all(this.checks.map((check) => check.run(this.signal)));
    this.checking.catch(() => undefined);
    return this.checking;
  }
}

/** The leader accepts them in any condition. */
export function withDerivedTags(conditions: ConditionTerms[], derivedTags: readonly DerivedTag[]): ConditionTerms[] {
  const [first] = conditions;
  return first === undefined || derivedTags.length === 0 ? conditions : conditions.with(0, { ...first, derivedTags });
}
