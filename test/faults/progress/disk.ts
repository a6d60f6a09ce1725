import type { Random } from '../../../src/base/index.ts';
import { EventQueue, SimulatedDisk } from '../../../src/sim/index.ts';

export type DiskOperation = 'read' | 'write' | 'sync';

/** A simulated disk whose operations can hang. It serves one run of a node. */
export class HangingDisk extends SimulatedDisk {
  /** Chooses the operations that do not return until {@link heal}. */
  hangs: ((operation: DiskOperation) => boolean) | undefined;
  /** The most that an operation takes in addition to its usual time. */
  slowMs = 0;
  private readonly hanging: (() => void)[] = [];
  private starting: DiskOperation = 'read';
  private hasCrashed = false;

  constructor(random: Random, previous?: SimulatedDisk) {
    super(new EventQueue(), random);
    for (const [name, inode] of previous?.root.entries ?? []) this.root.make(name, inode.copy());
    this.root.sync();
    this.attach((latencyMs, run) => {
      const finish = (): void => void (this.hasCrashed || run());
      const delayMs = latencyMs + this.slowMs * random();
      if (this.hangs?.(this.starting)) this.hanging.push(finish);
      else if (delayMs < 1) setImmediate(finish);
      else setTimeout(finish, delayMs);
    });
  }

  get isHanging(): boolean {
    return this.hanging.length > 0;
  }

  override read<Result>(action: () => Result): Promise<Result> {
    this.starting = 'read';
    return super.read(action);
  }

  override write<Result>(action: () => Result): Promise<Result> {
    this.starting = 'write';
    return super.write(action);
  }

  override sync<Result>(action: () => Result): Promise<Result> {
    this.starting = 'sync';
    return super.sync(action);
  }

  override crash(power: boolean): boolean {
    this.hasCrashed = true;
    return super.crash(power);
  }

  override heal(): void {
    super.heal();
    this.hangs = undefined;
    this.slowMs = 0;
    for (const finish of this.hanging.splice(0)) setImmediate(finish);
  }
}
