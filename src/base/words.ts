/** Returns the fixed word that `text` spells, ignoring case. */
export function findWord<Word extends string>(words: readonly Word[], text: unknown): Word | undefined {
  if (typeof text !== 'string') return undefined;
  const lower = text.trim().toLowerCase();
  return words.find((word) => word.toLowerCase() === lower);
}

/** Parses true/false, yes/no, on/off or 1/0, ignoring case. */
export function parseBoolean(text: string): boolean | undefined {
  if (findWord(['true', 'yes', 'on', '1'], text) !== undefined) return true;
  return findWord(['false', 'no', 'off', '0'], text) === undefined ? undefined : false;
}

/** Whether `text` asks for no limit. */
export function isUnlimited(text: unknown): boolean {
  return findWord(['none', 'unlimited'], text) !== undefined;
}
