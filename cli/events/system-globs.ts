/**
 * Globs for all system namespaces. Wildcards skip components with a leading dot, so each number of such components
 * needs its own glob.
 */
export const SYSTEM_GLOBS: readonly string[] = [0, 1, 2, 3, 4, 5]
  .map((dotted) => `/$*${'/**/.*'.repeat(dotted)}`)
  .flatMap((glob) => [glob, `${glob}/**`]);

export function systemEventsText(count: number): string {
  return `${count} system ${count === 1 ? 'event' : 'events'} (such as dead letters and parked events)`;
}
