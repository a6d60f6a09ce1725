import type { Instruments } from './instruments.js';

const TASKS = ['scan', 'decode'] as const;

export function threadMetrics({ counter, counterBy, gauge }: Instruments) {
  return {
    running: gauge('flotilla_threads', 'Worker threads that are running.'),
    limit: gauge('flotilla_threads_limit', 'Maximum number of worker threads.'),
    pending: gauge('flotilla_thread_pending_tasks', 'Tasks that are running on a worker thread or waiting for one.'),
    tasks: counterBy('flotilla_thread_tasks_total', 'Tasks completed by worker threads.', 'task', TASKS),
    fallbacks: counterBy(
      'flotilla_thread_fallbacks_total',
      'Tasks left to the main thread because the workers were not started, were busy or had failed.',
      'task',
      TASKS,
    ),
    failures: counter('flotilla_thread_failures_total', 'Times that a worker thread crashed or failed to start.'),
  };
}
