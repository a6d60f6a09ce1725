import type { Command } from 'commander';
import { type Finding, FlotillaError, oneLine } from '../../src/base/index.ts';
import type { BackupStatus, FlotillaClient } from '../../src/client/index.ts';
import { clientCommand, durationOf, Settings, withReader } from '../io/options.ts';
import { EXIT, printResult, withProgress } from '../io/output.ts';

const TIMEOUT_MS = 12_000;
const BACKUP_TIMEOUT_MS = 4000;
const SHOWN_STREAMS = 5;
/** Appends alone would take 30 years to get here, at a million events a second. */
const JUMPED_COUNTER = 1e15;

const HELP = `Checks quorums, links, advertised addresses, versions, clocks, fsync latency, disk
space, file descriptors, certificates, quarantined data, consumer groups, webhooks,
projections and backups.
One running node is enough. Exits with code 1 on a failure, and 0 if there are only
warnings. Run a suggested system command on the machine of the node that it is about.

Examples:
  $ flotilla doctor -H node1,node2,node3
  $ flotilla doctor --json --cluster-key cluster.key`;

export function doctorCommand(): Command {
  const command = clientCommand('doctor', 'check the health of a cluster and suggest what to do', HELP)
    .option('--stalled-after <duration>', 'how long an event may wait for a consumer group or projection (default: 1m)')
    .option('--json', 'print a JSON object');
  return command.action(async () => {
    const settings = new Settings(command);
    if (settings.isFlagGiven('stream')) settings.reject('stream', 'doctor always checks all streams');
    const stalledAfterMs = settings.parsed('stalled-after', durationOf);
    const isJson = settings.flag('json');
    const { findings, backup } = await withProgress('checking the cluster', () => reportOf(settings, stalledAfterMs));
    const ok = findings.every(({ severity }) => severity === 'warning');
    const text = `${findings.map(textOf).join('')}${backup ? backupText(backup) : ''}${summaryOf(findings)}\n`;
    await printResult(isJson ? { ok, findings, ...(backup?.lagMs !== undefined && { backup }) } : text);
    if (!ok) process.exitCode = EXIT.failed;
  });
}

interface Report {
  readonly findings: readonly Finding[];
  /** Undefined if the node could not report it, as before it has joined its cluster. */
  readonly backup?: BackupStatus | undefined;
}

async function reportOf(settings: Settings, stalledAfterMs: number | undefined): Promise<Report> {
  const ask = async (client: FlotillaClient): Promise<Report> => {
    const status = client.backupStatus({ signal: AbortSignal.timeout(BACKUP_TIMEOUT_MS) }).catch(() => undefined);
    return { findings: await client.diagnose({ stalledAfterMs }), backup: await status };
  };
  try {
    return await withReader(settings, ask, { timeoutMs: TIMEOUT_MS });
  } catch (error) {
    if (!(error instanceof FlotillaError) || !['UNREACHABLE', 'NOT_READY'].includes(error.code)) throw error;
    const command = error.reason === 'PROTOCOL_MISMATCH' ? 'flotilla doctor --help' : 'systemctl status flotilla';
    return { findings: [{ check: 'node', severity: 'failure', evidence: error.message, command }] };
  }
}

function textOf({ severity, check, node, stream, evidence, command }: Finding): string {
  const subject = [node && `node ${node}`, stream && `stream ${stream}`].filter(Boolean).join(', ');
  const title = `${severity.toUpperCase()} ${check}${subject && `: ${subject}`}`;
  return `${oneLine(title)}\n  ${oneLine(evidence)}\n  next: ${oneLine(command)}\n\n`;
}

/** Shows the streams that are furthest behind. */
function backupText({ url, time, lagMs, streams }: BackupStatus): string {
  if (lagMs === undefined) return 'Backup: none recorded. Use --backup-url, or run "flotilla backup --all".\n';
  const cost = lagMs === 0 ? 'no events' : `the events of the last ${Math.ceil(lagMs / 1000)} s`;
  const lines = streams
    .toSorted((left, right) => (right.lagMs ?? 0) - (left.lagMs ?? 0))
    .slice(0, SHOWN_STREAMS)
    .map((each) => `  ${each.stream}: ${each.time ? positionText(each.lastCounter) : 'not backed up'}\n`);
  if (streams.length > lines.length) lines.push(`  and ${streams.length - lines.length} more; --json lists all\n`);
  const last = `${time?.toISOString() ?? 'none yet'}${url ? ` to ${oneLine(url)}` : ''}`;
  return `Backup: ${last}. A total loss would cost ${cost}.\n${lines.join('')}`;
}

function positionText(lastCounter: number): string {
  return `through event ${lastCounter}${lastCounter < JUMPED_COUNTER ? '' : ' (ids jump after a restore or recovery)'}`;
}

function summaryOf(findings: readonly Finding[]): string {
  if (findings.length === 0) return 'No problems found.';
  const counted = (severity: Finding['severity']): string => {
    const { length } = findings.filter((finding) => finding.severity === severity);
    return `${length} ${severity}${length === 1 ? '' : 's'}`;
  };
  return `${counted('failure')}, ${counted('warning')}.`;
}
