import { isRunName, Run } from '../../src/stream/event-index/tree/run.ts';

/** The decompressed leaves of an index file. `names` lists its directory, which has the manifest that describes it. */
export async function leavesOf(name: string, names: string[], contentOf: (name: string) => Buffer): Promise<Buffer[]> {
  const read = (file: string, at: number, bytes: number) => contentOf(file).subarray(at, at + bytes);
  const leaves: Buffer[] = [];
  for (const runName of names.filter(isRunName)) {
    const file = (await Run.open({ read }, runName)).files.find((each) => each.name === name);
    for await (const { bytes } of file?.leaves() ?? []) leaves.push(bytes);
  }
  return leaves;
}
