import { type Caller, LIMITS } from '../../base/index.js';
import {
  CORRECTION_GUIDE,
  type DefinitionCheck,
  type LabeledEvent,
  type LabelSyntax,
  missingLabelsText,
} from '../../event/index.js';
import type { Receipt, Service } from '../../service/index.js';
import type { SentEvent } from '../../wire/index.js';

const SYNTAX: LabelSyntax = {
  metadata: (key, value) => `the metadata ${key}=${value}`,
  tag: (name) => `the tag ${name}:VALUE`,
};

export type AppendCheck = Pick<DefinitionCheck, 'take'> | undefined;

export function warningFor(check: AppendCheck, event: LabeledEvent): string | undefined {
  const missing = check?.take(event);
  return missing && `${missingLabelsText(missing, SYNTAX)}. See ${CORRECTION_GUIDE}`;
}

/** Compares an appended batch with the stream's recorded definitions. */
export async function warningsAfter(
  receipt: Receipt,
  { definitions }: Pick<Service, 'definitions'>,
  caller: Caller,
  stream: string,
  sent: readonly SentEvent[],
): Promise<string[]> {
  const check = receipt.lacksDefinitions ? undefined : await definitions.checkFor(caller, stream);
  const warnings: string[] = [];
  if (check === undefined) return warnings;
  for (const { event } of sent) {
    const warning = warningFor(check, event);
    if (warning !== undefined && warnings.push(warning) === LIMITS.definitionWarnings) break;
  }
  return warnings;
}

/** Templates and tag names can have any characters, whereas the header holds quoted ASCII. */
export function asHeaderText(warning: string): string {
  const encoded = warning.replace(/[^ -~]|["\\]/gu, (text) => Buffer.from(text).toString('hex').replace(/../g, '%$&'));
  const { definitionWarningLength: length } = LIMITS;
  return encoded.length > length ? `${encoded.slice(0, length - 3)}...` : encoded;
}
