import { MASK } from '../../base/index.js';

/** Describes an unknown YAML key. If the colon or the space after it is missing, the key includes its value. */
export function unknownSetting(key: string, known: readonly string[]): string {
  const [name = ''] = /^[A-Za-z_.-]{1,32}(?=$|[\s:=])/.exec(key) ?? [];
  const shown = name === key ? key : `${name} ${MASK}`.trim();
  return `unknown setting ${JSON.stringify(shown)}; valid settings: ${known.join(', ')}`;
}
