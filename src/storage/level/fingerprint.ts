import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';

/** See `Disk.fingerprintDatabase`. Opening a database replaces its manifest and its empty log, so they are left out. */
export async function fingerprintLevelFiles(path: string): Promise<string> {
  const parts: string[] = [];
  for (const name of (await readdir(path)).filter((each) => /\.(ldb|log)$/.test(each)).sort()) {
    const { size, mtimeMs } = await stat(join(path, name));
    if (size > 0) parts.push(`${name}:${size}:${mtimeMs}`);
  }
  return parts.join();
}
