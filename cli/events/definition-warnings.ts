/** Compares events with their recorded definitions. A missing version is refused, and missing tags cause a warning. */
import { FlotillaError, invalidArgument, LIMITS, messageOf, shellCommand } from '../../src/base/index.js';
import type { FlotillaClient } from '../../src/client/index.js';
import { hasKnownVersion } from '../../src/codecs/index.js';
import {
  CORRECTION_GUIDE,
  type DefinedLabels,
  DefinitionCheck,
  type LabeledEvent,
  type LabelSyntax,
  type MissingLabels,
  missingTagsText,
  missingVersionText,
  type NewEvent,
  ReportedLabels,
  VERSION_KEY,
} from '../../src/event/index.js';
import { warn } from '../io/output.js';

const FLAGS: LabelSyntax = {
  metadata: (key, value) => `--metadata ${key}=${value}`,
  tag: (name) => shellCommand`--tag ${`${name}:VALUE`}`,
};

/** One request holds many lines, so after a line that fails this, each needs the version in its metadata. */
export function statesVersion(event: NewEvent): boolean {
  return hasKnownVersion(event) || event.metadata?.has(VERSION_KEY) === true;
}

/** The node compares the events while it appends them, so the warnings need no request. */
export function warnOfMissingLabels(client: FlotillaClient, syntax = FLAGS): void {
  const reported = new ReportedLabels();
  client.advice.onMissingLabels = (missing) => {
    if (reported.add(missing)) warnOf(missing, syntax);
  };
}

/** Returns the check for a dry run, which has no receipts. */
export function localLabelCheck(
  client: FlotillaClient,
  syntax: LabelSyntax,
): (events: readonly LabeledEvent[]) => Promise<void> {
  let check: DefinitionCheck | undefined;
  return async (events) => {
    if (events.length === 0) return;
    check ??= new DefinitionCheck(await definitionsOf(client));
    for (const event of events) {
      const definition = client.advice.requiresVersion && check.versionLackedBy(event);
      if (definition) throw invalidArgument(`${event.namespace}: ${missingVersionText(definition, syntax)}`);
      const missing = check.take(event);
      if (missing !== undefined) warnOf(missing, syntax);
    }
  };
}

async function definitionsOf(client: FlotillaClient): Promise<readonly DefinedLabels[]> {
  const signal = AbortSignal.timeout(LIMITS.definitionsWaitMs);
  try {
    return await client.definitionsToCheck({ signal });
  } catch (error) {
    if (error instanceof FlotillaError && error.code === 'PERMISSION_DENIED') return [];
    const cause = signal.aborted ? 'no response in time' : messageOf(error);
    warn(`could not check whether events lack the version or tags of a recorded definition: ${cause}`);
    return [];
  }
}

function warnOf(missing: MissingLabels, syntax: LabelSyntax): void {
  if (missing.tagNames.length > 0) warn(`${missingTagsText(missing, syntax)}. See ${CORRECTION_GUIDE}`);
}
