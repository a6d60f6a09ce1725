import { type EventLoop, systemLoop } from './event-loop.ts';

/** Runs a task once after the pending I/O, however often it was scheduled. The task may schedule itself again. */
export class CoalescedTask {
  private readonly run: () => void;
  private readonly loop: Pick<EventLoop, 'soon'>;
  private scheduled = false;

  constructor(task: () => void, loop: Pick<EventLoop, 'soon'> = systemLoop) {
    this.loop = loop;
    this.run = () => {
      this.scheduled = false;
      task();
    };
  }

  get isScheduled(): boolean {
    return this.scheduled;
  }

  schedule(): void {
    if (this.scheduled) return;
    this.scheduled = true;
    this.loop.soon(this.run);
  }
}
