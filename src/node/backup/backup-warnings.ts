import { join } from 'node:path';
import type { BackupWarning } from '../../backup/index.ts';
import { ignoreFailure } from '../../base/index.ts';
import type { NodeParts } from '../node-parts.ts';

/** A warning describes a state that may be intended. Returns those that the operator has not dismissed with a file. */
export async function openWarnings(
  directory: NodeParts['directory'],
  warnings: readonly BackupWarning[],
): Promise<string[]> {
  const messages: string[] = [];
  for (const { key, message } of warnings) {
    const path = join(directory.path, `ignore-${key}`);
    if ((await directory.disk.readFile(path).catch(ignoreFailure)) === undefined)
      messages.push(`${message}. To dismiss this warning on this node, create the file ${path}`);
  }
  return messages;
}
