import { invalidArgument } from '../../base/index.ts';
import { isObjectUrl } from '../../object-store/index.ts';
import type { RestoreSelection } from './restore-source.ts';

/** The options of all three calls, so that one object can serve the preview and the restore. */
const KNOWN: ReadonlySet<string> = new Set(
  `backupDirectory backupKey history sourceStream point retention erasures skipErasure intactOnly onProgress dataDir
  actor replace disk segmentBytes client stream replicas`.split(/\s+/),
);

const TIME_POINT = "{ kind: 'time', utcMs }";

/** Flags of the command that have another form here. */
const FLAGS: ReadonlyMap<string, string> = new Map([
  ['through', `pass point: ${TIME_POINT}`],
  ['noRetention', 'pass retention: false'],
  ['dryRun', 'call previewRestore'],
]);

export function checkRestoreOptions(selection: RestoreSelection, isPreview = false): void {
  for (const [key, value] of Object.entries(selection)) {
    if (KNOWN.has(key) || value === undefined || (key === 'dryRun' && value === isPreview)) continue;
    const remedy = FLAGS.get(key) ?? `valid keys: ${[...KNOWN].join(', ')}`;
    throw invalidArgument(`${key}: is not an option of this call; ${remedy}`);
  }
  const { point } = selection;
  if (point !== undefined && point?.kind !== 'event' && Number.isNaN(Number(point?.utcMs)))
    throw invalidArgument(`point: expected ${TIME_POINT} with a time in milliseconds, or { kind: 'event', counter }`);
  for (const name of ['retention', 'intactOnly', 'replace'])
    if (typeof (Reflect.get(selection, name) ?? false) !== 'boolean')
      throw invalidArgument(`${name}: expected true or false`);
  for (const name of ['backupKey', 'history', 'skipErasure'] as const) {
    if (selection[name] === '') throw invalidArgument(`${name}: it is empty`);
    if (selection[name] !== undefined && !isObjectUrl(selection.backupDirectory))
      throw invalidArgument(`${name}: applies only to the s3:// or file:// URL of a continuous backup`);
  }
}
