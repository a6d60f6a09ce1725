import { join } from 'node:path';
import type { BackupWarning } from '../../backup/index.js';
import { ignoreFailure } from '../../base/index.js';
import { DirectoryOrigin, signsOfCopy } from '../directory-origin.js';
import type { NodeParts } from '../node-parts.js';

type Directory = NodeParts['directory'];

export const NO_URL = 'missing-backup-url';

/** A warning describes a state that may be intended. The operator confirms that by creating this file. */
export function dismissalPath({ path }: Directory, key: string): string {
  return join(path, `ignore-${key}`);
}

async function isDismissed(directory: Directory, key: string): Promise<boolean> {
  return (await directory.disk.readFile(dismissalPath(directory, key)).catch(ignoreFailure)) !== undefined;
}

/** Returns the messages of the warnings that were not dismissed. */
export async function openWarnings(directory: Directory, warnings: readonly BackupWarning[]): Promise<string[]> {
  const messages: string[] = [];
  for (const { key, message } of warnings)
    if (!(await isDismissed(directory, key)))
      messages.push(
        `${message}. To dismiss this warning on this node, create the file ${dismissalPath(directory, key)}`,
      );
  return messages;
}

/** Returns the warnings for a node without a URL. `lastUrl` is where the cluster last uploaded to, or empty. */
export async function missingUrlWarnings(
  { directory, config }: Pick<NodeParts, 'directory' | 'config'>,
  lastUrl: string,
): Promise<string[]> {
  // A copy that runs with --no-webhooks is for staging, and must not use the URL.
  if (lastUrl === '' || (!config.webhooks && (await signsOfCopy(directory, lastUrl)).length > 0)) return [];
  const message =
    `the cluster has been backed up to ${lastUrl}, but this node has no --backup-url, so it uploads no events or ` +
    'erasures. Restart it with its backup options, unless it is a copy or you have turned the backup off';
  return await openWarnings(directory, [{ key: NO_URL, message }]);
}

export async function copiedOriginWarning(directory: Directory, url: string): Promise<string | undefined> {
  const origin = new DirectoryOrigin(directory, url);
  if (!(await origin.isElsewhere())) return undefined;
  return (
    `${directory.path} was copied from a directory that uploaded to ${url}, so its events and erasures can become ` +
    "part of the original's backup. If it is a copy for staging, stop it and remove or change its backup URL. " +
    `If it replaces the original, delete ${origin.path}`
  );
}
