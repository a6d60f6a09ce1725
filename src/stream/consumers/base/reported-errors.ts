/**
 * Whether a consumer's error can stem from a separate append that was refused for lack of space. Consumers report only
 * text. A client retries such an append, so the handler's timeout often comes before the refusal does.
 */
export function suggestsRefusedAppend(message: string): boolean {
  return /DISK_NEARLY_FULL|when you free disk space|^the handler did not finish within/.test(message);
}
