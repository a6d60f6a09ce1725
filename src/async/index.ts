/** Concurrency tools: semaphores, serial queues, coalesced tasks, time slicing and timeouts. */

export { andThen } from './and-then.js';
export { BackgroundSlices } from './background-slices.js';
export { CallScheduler } from './call-scheduler.js';
export { CoalescedTask } from './coalesced-task.js';
export { type EventLoop, systemLoop } from './event-loop.js';
export { everyInTurn } from './in-turn.js';
export { Semaphore } from './semaphore.js';
export { SerialQueue } from './serial-queue.js';
export { runSliced, TimeSlicer, type TimeSlices, type Waiter } from './time-slicer.js';
export { Wakeup } from './wakeup.js';
export { WeightedSemaphore } from './weighted-semaphore.js';
export { withTimeout } from './with-timeout.js';
