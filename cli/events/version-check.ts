/** Finds the events that must state their version, because their recorded definition has several. */
import { FlotillaError, invalidArgument, LIMITS, messageOf } from '../../src/base/index.ts';
import type { FlotillaClient } from '../../src/client/index.ts';
import { hasKnownVersion } from '../../src/codecs/index.ts';
import {
  type DefinedLabels,
  type LabeledEvent,
  type MetadataSyntax,
  missingVersionText,
  type NewEvent,
  VERSION_KEY,
  versionLackedBy,
} from '../../src/event/index.ts';
import { warn } from '../io/output.ts';

/** One request holds many lines, so after a line that fails this, each needs the version in its metadata. */
export function statesVersion(event: NewEvent): boolean {
  return hasKnownVersion(event) || event.metadata?.has(VERSION_KEY) === true;
}

/** Returns the check for a dry run, whose events no node sees. */
export function localVersionCheck(
  client: FlotillaClient,
  syntax: MetadataSyntax,
): (events: readonly LabeledEvent[]) => Promise<void> {
  let definitions: readonly DefinedLabels[] | undefined;
  return async (events) => {
    if (!client.advice.requiresVersion) return;
    definitions ??= await definitionsOf(client);
    for (const event of events) {
      const definition = versionLackedBy(definitions, event);
      if (definition) throw invalidArgument(`${event.namespace}: ${missingVersionText(definition, syntax)}`);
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
    warn(`could not check whether events lack the version of a recorded definition: ${cause}`);
    return [];
  }
}
