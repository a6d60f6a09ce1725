import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { ignoreFailure } from '../base/index.js';
import type { NodeParts } from './node-parts.js';

type Directory = NodeParts['directory'];

/**
 * A file that reveals a copied directory. It holds the cluster id, a backup's URL if there is one, and the inode of the
 * node's directory, each on a line. A copy has another inode. So has a directory that was moved to another disk, which
 * must keep working, so a difference only causes warnings. The operator confirms a move by deleting the file.
 */
export class DirectoryOrigin {
  readonly path: string;
  private readonly directory: Directory;
  private readonly scope: string;

  /** With a URL, it is the directory that first uploaded there. Otherwise it is the one on which the node first ran. */
  constructor(directory: Directory, url?: string) {
    this.path = join(directory.path, url === undefined ? 'runs-from' : 'uploads-from');
    this.directory = directory;
    this.scope = `${directory.identity.clusterId}\n${url === undefined ? '' : `${url}\n`}`;
  }

  async isElsewhere(): Promise<boolean> {
    const recorded = await this.recorded();
    return recorded !== undefined && recorded !== (await this.own());
  }

  /** Records this directory, unless one is recorded. It ignores a full or failing disk, which other checks report. */
  async claim(): Promise<void> {
    const { disk } = this.directory;
    try {
      if (disk.isOfHost === true && (await this.recorded()) === undefined)
        await disk.writeFile(this.path, Buffer.from(await this.own()));
    } catch (error) {
      // The next call tries again.
      ignoreFailure(error);
    }
  }

  private async recorded(): Promise<string | undefined> {
    const content = await this.directory.disk.readFile(this.path).catch(ignoreFailure);
    const text = Buffer.from(content ?? []).toString();
    return text.startsWith(this.scope) ? text : undefined;
  }

  private async own(): Promise<string> {
    const { disk, path } = this.directory;
    return `${this.scope}${disk.isOfHost === true ? (await stat(path, { bigint: true })).ino : 0}\n`;
  }
}

/** Lists the files that show this directory to be a copy. Release 0.4.0 wrote only the one for its backup. */
export async function signsOfCopy(directory: Directory, backupUrl: string): Promise<string[]> {
  const paths: string[] = [];
  for (const origin of [new DirectoryOrigin(directory), new DirectoryOrigin(directory, backupUrl)])
    if (await origin.isElsewhere()) paths.push(origin.path);
  return paths;
}
