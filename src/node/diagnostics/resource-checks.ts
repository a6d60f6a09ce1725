import { withTimeout } from '../../async/index.ts';
import { type BudgetUse, type Finding, ignoreFailure, messageOf, shellCommand } from '../../base/index.ts';
import { type DiskMonitor, descriptorUsage, diskSpaceOf, type SpaceGuard } from '../../storage/index.ts';

const MIB = 1024 * 1024;
const DAY_MS = 24 * 60 * 60 * 1000;
const SLOW_SYNC_MS = 50;
const SYNC_SAMPLES = 3;
/** How long a check may wait for the disk. The node that collects the reports waits a little longer. */
const HUNG_DISK_MS = 3000;
const LOW_SPACE_SHARE = 0.1;
const LOW_SPACE_BYTES_MAX = 10 * 1024 * MIB;
const HIGH_USE = 0.8;
const EXPIRY_WARNING_MS = 14 * DAY_MS;
const KERNEL_LOG = 'journalctl --dmesg --priority warning';

export async function checkSync(monitor: DiskMonitor, path: string): Promise<Finding[]> {
  const found = (severity: Finding['severity'], what: string, command = 'iostat -x 1 10'): Finding[] => [
    { check: 'fsync', severity, evidence: `test writes to ${path} ${what}`, command },
  ];
  try {
    const syncMs = await withTimeout(HUNG_DISK_MS, fastestSyncMs(monitor));
    if (syncMs === undefined) return found('failure', `did not finish within ${HUNG_DISK_MS} ms`);
    if (syncMs <= SLOW_SYNC_MS) return [];
    return found('warning', `took at least ${Math.round(syncMs)} ms each to fsync; the limit is ${SLOW_SYNC_MS} ms`);
  } catch (error) {
    return found('failure', `failed: ${messageOf(error)}`, KERNEL_LOG);
  }
}

async function fastestSyncMs(monitor: DiskMonitor): Promise<number> {
  let fastestMs = Number.POSITIVE_INFINITY;
  for (let sample = 0; sample < SYNC_SAMPLES; sample++) fastestMs = Math.min(fastestMs, await monitor.probeMs());
  return fastestMs;
}

export function hangingDisk(evidence: string): Finding {
  return { check: 'fsync', severity: 'failure', evidence, command: KERNEL_LOG };
}

export async function checkSpace(
  { pressure, freeBytes, thresholdBytes }: SpaceGuard,
  path: string,
): Promise<Finding[]> {
  // Ignore a disk that fails or hangs, because the fsync check reports it.
  const { totalBytes = 0 } = (await withTimeout(HUNG_DISK_MS, diskSpaceOf(path)).catch(ignoreFailure)) ?? {};
  const lowBytes = Math.max(2 * thresholdBytes, Math.min(LOW_SPACE_BYTES_MAX, LOW_SPACE_SHARE * totalBytes));
  if (pressure === 'ok' && freeBytes >= lowBytes) return [];
  const text = (bytes: number): string => `${Math.round(Math.max(0, bytes) / MIB)} MiB`;
  const evidence = `${path} has ${text(freeBytes)} free, and appends are rejected below ${text(thresholdBytes)}`;
  const severity = pressure === 'ok' ? 'warning' : 'failure';
  return [{ check: 'disk-space', severity, evidence, command: shellCommand`df -h ${path}` }];
}

/** `connections` holds the budgets that are derived from the limit of open files, by name. */
export function* checkDescriptors(connections: Readonly<Record<string, BudgetUse>>): Generator<Finding> {
  const { open = 0, limit: openFiles } = descriptorUsage();
  const uses = { 'file descriptors': { used: open, limit: openFiles }, ...connections };
  for (const [name, { used, limit }] of Object.entries(uses)) {
    if (used < HIGH_USE * limit) continue;
    yield {
      check: 'descriptors',
      severity: used < limit ? 'warning' : 'failure',
      evidence: `${used} of ${limit} ${name} are in use; close clients or raise the limit of ${openFiles} open files`,
      command: `lsof -nP -p ${process.pid}`,
    };
  }
}

export function checkCertificate(expiresMs: number | undefined): Finding[] {
  if (expiresMs === undefined || expiresMs - Date.now() > EXPIRY_WARNING_MS) return [];
  const hasExpired = expiresMs <= Date.now();
  const evidence =
    `the certificate that it presents to clients ${hasExpired ? 'expired' : 'expires'} at ` +
    `${new Date(expiresMs).toISOString()}; replace the --tls-cert file, then reload it`;
  const command = `kill -HUP ${process.pid}`;
  return [{ check: 'certificate', severity: hasExpired ? 'failure' : 'warning', evidence, command }];
}
