/*
 * What breaks a rule of the house and is not mended yet. Each list may shrink and never grow; all are
 * meant to be empty.
 */

/** Files that may be longer than others, with their lines. */
export const LONG_FILES: Readonly<Record<string, number>> = {
  'test/contract/storage.test.ts': 406,
  'test/event/glob.test.ts': 404,
};

/** Classes that are given more collaborators than others, with their number. */
export const COLLABORATORS: Readonly<Record<string, number>> = {};

/** Fields that a function reaches into which is handed to a collaborator before they are assigned. */
export const LATE_FIELDS: readonly string[] = [];
