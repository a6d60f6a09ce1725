import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { FlotillaError, oneLine } from '../../src/base/index.ts';
import { clientCommand, durationOf, Settings, withReader } from '../io/options.ts';
import { EXIT, printResult, warn, withProgress } from '../io/output.ts';
import { actorOf } from './actor-argument.ts';
import { StopCheck, type StopVerdict } from './stop-check.ts';

/** Long enough for the two samples that show whether a busy replica keeps pace with its leader. */
const DEFAULT_WAIT_MS = 2000;
const POLL_MS = 250;
const SHOWN_REASONS = 20;

const HELP = `Exits with code 0 if all other members are up, linked and caught up in every stream,
and with 1 otherwise. Run it before you stop each node of a rolling restart. It needs
permission to monitor the cluster and to read all streams.

Examples:
  $ flotilla cluster safe-to-stop 2 && systemctl restart flotilla
  $ flotilla cluster safe-to-stop -H node1,node2,node3 --wait 10m 2`;

export function safeToStopCommand(): Command {
  const command = clientCommand('safe-to-stop', 'check that the cluster can do without a member', HELP)
    .argument('<actor>', 'actor id of the member')
    .option('--wait <duration>', 'how long to keep checking (default: 2s)')
    .option('--strict', 'also require three replicas of each stream that the member holds')
    .option('--json', 'print the result as JSON');
  return command.action(async (text: string) => {
    const settings = new Settings(command);
    const actor = actorOf(settings, text);
    const waitMs = settings.parsed('wait', durationOf) ?? DEFAULT_WAIT_MS;
    const isJson = settings.flag('json');
    const isStrict = settings.flag('strict');
    const { reasons, interruptedStreams } = await withReader(settings, (client) =>
      withProgress('waiting for the other members', () =>
        untilSafe(new StopCheck(client, actor, { isStrict }), waitMs),
      ),
    );
    const safe = reasons.length === 0;
    const lines = [`actor ${actor} is ${safe ? 'safe to stop' : 'not safe to stop:'}`, ...shortened(reasons)];
    await printResult(isJson ? { safe, reasons, interruptedStreams } : `${lines.map(oneLine).join('\n  ')}\n`);
    if (!safe) process.exitCode = EXIT.failed;
    else if (interruptedStreams.length > 0)
      warn(`streams with fewer than three replicas will be unavailable: ${shortened(interruptedStreams).join(', ')}`);
  });
}

async function untilSafe(check: StopCheck, waitMs: number): Promise<StopVerdict> {
  const endMs = performance.now() + waitMs;
  for (; ; await sleep(POLL_MS)) {
    try {
      const verdict = await check.run();
      if (verdict.reasons.length === 0 || performance.now() >= endMs) return verdict;
    } catch (error) {
      const mayPass = error instanceof FlotillaError && (error.retryable || error.uncertain);
      if (!mayPass || performance.now() >= endMs) throw error;
    }
  }
}

function shortened(items: readonly string[]): readonly string[] {
  const more = items.length - SHOWN_REASONS;
  return more > 0 ? [...items.slice(0, SHOWN_REASONS), `and ${more} more`] : items;
}
