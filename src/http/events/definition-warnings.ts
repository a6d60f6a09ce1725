import { LIMITS } from '../../base/index.js';
import { CORRECTION_GUIDE, type LabelSyntax, type MissingLabels, missingTagsText } from '../../event/index.js';
import type { Receipt } from '../../service/index.js';

const SYNTAX: LabelSyntax = {
  metadata: (key, value) => `the metadata ${key}=${value}`,
  tag: (name) => `the tag ${name}:VALUE`,
};

export function warningOf(missing: MissingLabels): string | undefined {
  return missing.tagNames.length === 0 ? undefined : `${missingTagsText(missing, SYNTAX)}. See ${CORRECTION_GUIDE}`;
}

export function warningsIn({ missingLabels = [] }: Receipt): string[] {
  return missingLabels.flatMap((missing) => warningOf(missing) ?? []).slice(0, LIMITS.definitionWarnings);
}

/** Templates and tag names can have any characters, whereas the header holds quoted ASCII. */
export function asHeaderText(warning: string): string {
  const encoded = warning.replace(/[^ -~]|["\\]/gu, (text) => Buffer.from(text).toString('hex').replace(/../g, '%$&'));
  const { definitionWarningLength: length } = LIMITS;
  return encoded.length > length ? `${encoded.slice(0, length - 3)}...` : encoded;
}
