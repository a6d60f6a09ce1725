import { FlotillaError, LIMITS, type LogIndex, present, uint32At } from '../../base/index.ts';
import { BATCH_HEADER_BYTES, type BatchHeader, IMPORT_FLAG, readBatch } from '../../event/index.ts';
import { decodeContent, encodeContent } from '../content.ts';
import type { CommittedRecord, Decision, Proposed } from '../state-machine.ts';

/** See `NamedImport` in import_service.proto. */
interface ImportPosition {
  readonly cursor: string;
  readonly previousCursor?: string;
  readonly revision: string;
  readonly count: number;
  readonly startChecksum: number;
  /** A hash of the namespaces to which the importer is limited. Absent if it may append to all. */
  readonly scope?: string | undefined;
}

/**
 * The part of an events record that precedes each batch of an import. It holds the whole position, so that a salvaged
 * log can lack earlier steps.
 */
export interface ImportStep {
  readonly name: string;
  /** The number of events in the batch. If it is 0, no batch follows. */
  readonly events: number;
  /** Absent if the step deletes the import. */
  readonly position?: ImportPosition | undefined;
}

export interface ProposedImportStep extends ImportStep {
  /** Empty if the import must not exist. A deletion ignores it. */
  readonly expectedRevision: string;
  readonly payload: Uint8Array;
}

export function proposedImportStep(step: ImportStep, expectedRevision: string): ProposedImportStep {
  return { expectedRevision, payload: encodeContent(step), ...step };
}

export interface NamedImport extends ImportPosition {
  readonly name: string;
  readonly updatedMs: number;
  /** Earlier steps with this name belong to a deleted import. */
  readonly firstIndex: LogIndex;
  readonly last: Proposed;
}

/** Names are unique regardless of case, so that a change of spelling does not import everything again. */
export function importKey(name: string): string {
  return name.toLowerCase();
}

export function findImport(imports: readonly NamedImport[], name: string): NamedImport | undefined {
  const key = importKey(name);
  return imports.find((each) => importKey(each.name) === key);
}

interface StoredStep {
  readonly header: BatchHeader;
  readonly step: ImportStep;
}

/** Returns undefined if an events record has no steps, which spares other records an allocation. */
export function importStepsIn(payload: Uint8Array): StoredStep[] | undefined {
  let steps: StoredStep[] | undefined;
  for (let offset = 0; offset + BATCH_HEADER_BYTES <= payload.byteLength;) {
    if (payload[offset + 1] === IMPORT_FLAG) {
      const { header, body } = present(readBatch(payload, offset), 'an import step is incomplete');
      steps ??= [];
      steps.push({ header, step: decodeContent<ImportStep>('an import step', body) });
    }
    offset += BATCH_HEADER_BYTES + uint32At(payload, offset + 44);
  }
  return steps;
}

/** Applies an events record. Undefined stands for no imports. */
export function importsAfter(
  before: readonly NamedImport[] | undefined,
  { payload, index, term, timeMs }: CommittedRecord,
): readonly NamedImport[] | undefined {
  const steps = importStepsIn(payload);
  if (steps === undefined) return before;
  const imports = [...(before ?? [])];
  for (const { header, step } of steps) {
    const known = findImport(imports, step.name);
    if (known !== undefined) imports.splice(imports.indexOf(known), 1);
    if (step.position === undefined) continue;
    const { name = step.name, firstIndex = index } = known ?? {};
    const last = { firstCounter: header.baseCounter, actor: header.actor, index, term };
    imports.push({ name, updatedMs: timeMs, firstIndex, last, ...step.position });
  }
  return imports.length === 0 ? undefined : imports;
}

export function importConflict(name: string): FlotillaError {
  return new FlotillaError(
    'CONDITION_FAILED',
    `expected_revision: import "${name}" was advanced or deleted by another caller; nothing was appended: ` +
      'continue from its current cursor',
  );
}

/** Admits a step only if it continues the import's last one. Each import has at most one unapplied step. */
export class ImportAdmission {
  private readonly unapplied = new Map<string, LogIndex>();
  private lastCreation: LogIndex | undefined;

  /** Returns undefined if the step can be appended. */
  decide(step: ProposedImportStep, imports: readonly NamedImport[], appliedIndex: LogIndex): Decision | undefined {
    for (const [key, index] of this.unapplied) if (index <= appliedIndex) this.unapplied.delete(key);
    const { name, position, expectedRevision } = step;
    const index = this.unapplied.get(importKey(name));
    if (index !== undefined) return { kind: 'wait', index };
    if (position === undefined) return undefined;
    const known = findImport(imports, name);
    if (known?.revision === position.revision) return { kind: 'known', place: known.last };
    if ((known?.revision ?? '') !== expectedRevision) return refuse(importConflict(name));
    if (known !== undefined) return undefined;
    const { scope } = position;
    const inScope = imports.filter((each) => each.scope === scope).length;
    const scopeRoom = scope === undefined ? LIMITS.imports : LIMITS.importsPerScope - inScope;
    // Any unapplied step may create an import, so the exact count matters only near a limit.
    if (this.unapplied.size < Math.min(LIMITS.imports - imports.length, scopeRoom)) return undefined;
    if (this.lastCreation !== undefined && this.lastCreation > appliedIndex)
      return { kind: 'wait', index: this.lastCreation };
    if (imports.length >= LIMITS.imports) return refuse(tooMany(`the stream has ${LIMITS.imports}`));
    if (scopeRoom <= 0) return refuse(tooMany(`the caller's namespaces have ${LIMITS.importsPerScope}`));
    return undefined;
  }

  appended({ name, expectedRevision }: ProposedImportStep, index: LogIndex): void {
    this.unapplied.set(importKey(name), index);
    if (expectedRevision === '') this.lastCreation = index;
  }
}

function tooMany(owner: string): FlotillaError {
  return new FlotillaError('LIMIT_REACHED', `${owner} imports, which is the limit; delete the finished ones`);
}

function refuse(error: FlotillaError): Decision {
  return { kind: 'refuse', error, isCertain: false };
}
