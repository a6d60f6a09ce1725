import type { Command } from 'commander';
import { type Finding, FlotillaError, oneLine } from '../../src/base/index.js';
import { clientCommand, durationOf, Settings, withReader } from '../io/options.js';
import { EXIT, printResult, withProgress } from '../io/output.js';

const TIMEOUT_MS = 12_000;

const HELP = `Checks quorums, links, advertised addresses, versions, clocks, fsync latency, disk
space, file descriptors, certificates, quarantined data, consumer groups, webhooks and
projections.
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
    const findings = await withProgress('checking the cluster', () => findingsOf(settings, stalledAfterMs));
    const ok = findings.every(({ severity }) => severity === 'warning');
    await printResult(isJson ? { ok, findings } : `${findings.map(textOf).join('')}${summaryOf(findings)}\n`);
    if (!ok) process.exitCode = EXIT.failed;
  });
}

async function findingsOf(settings: Settings, stalledAfterMs: number | undefined): Promise<Finding[]> {
  try {
    return await withReader(settings, (client) => client.diagnose({ stalledAfterMs }), { timeoutMs: TIMEOUT_MS });
  } catch (error) {
    if (!(error instanceof FlotillaError) || !['UNREACHABLE', 'NOT_READY'].includes(error.code)) throw error;
    const command = error.reason === 'PROTOCOL_MISMATCH' ? 'flotilla doctor --help' : 'systemctl status flotilla';
    return [{ check: 'node', severity: 'failure', evidence: error.message, command }];
  }
}

function textOf({ severity, check, node, stream, evidence, command }: Finding): string {
  const subject = [node && `node ${node}`, stream && `stream ${stream}`].filter(Boolean).join(', ');
  const title = `${severity.toUpperCase()} ${check}${subject && `: ${subject}`}`;
  return `${oneLine(title)}\n  ${oneLine(evidence)}\n  next: ${oneLine(command)}\n\n`;
}

function summaryOf(findings: readonly Finding[]): string {
  if (findings.length === 0) return 'No problems found.';
  const counted = (severity: Finding['severity']): string => {
    const { length } = findings.filter((finding) => finding.severity === severity);
    return `${length} ${severity}${length === 1 ? '' : 's'}`;
  };
  return `${counted('failure')}, ${counted('warning')}.`;
}
