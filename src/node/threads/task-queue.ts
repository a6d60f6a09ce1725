import type { Task, TaskQueue } from 'tinypool';

/** The tasks that wait for a thread. Batches go first, so that scans cannot starve writes. */
export class WritesFirstQueue implements TaskQueue {
  private tasks: Task[] = [];

  get size(): number {
    return this.tasks.length;
  }

  push(task: Task): void {
    if ('name' in task && task.name === 'decode') this.tasks.unshift(task);
    else this.tasks.push(task);
  }

  shift(): Task | null {
    return this.tasks.shift() ?? null;
  }

  remove(task: Task): void {
    this.tasks = this.tasks.filter((other) => other !== task);
  }

  cancel(): void {
    for (const task of this.tasks.splice(0)) task.cancel();
  }
}
