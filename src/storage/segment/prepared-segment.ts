import { join } from 'node:path';
import { type DatabaseSettings, SegmentDatabase } from './segment-database.ts';
import { databasePath, segmentName } from './segment-files.ts';

/** A segment created in advance. Its LevelDB is open, but it is not part of the log until it has a header. */
export interface PreparedSegment {
  readonly sequence: number;
  readonly directory: string;
  readonly database: SegmentDatabase;
  readonly settings: DatabaseSettings;
}

export async function prepareSegment(
  segmentsPath: string,
  sequence: number,
  settings: DatabaseSettings,
): Promise<PreparedSegment> {
  const { disk } = settings;
  const directory = join(segmentsPath, segmentName(sequence));
  await disk.makeDirectory(directory);
  const database = await SegmentDatabase.create(databasePath(directory), settings);
  await disk.syncDirectory(directory);
  await disk.syncDirectory(segmentsPath);
  return { sequence, directory, database, settings };
}
