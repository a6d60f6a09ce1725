import { MASK } from '../../base/index.ts';

/** A node has more settings than a readable message can list. */
const LISTED_MAX = 20;

/** Describes an unknown YAML key. If the colon or the space after it is missing, the key includes its value. */
export function unknownSetting(key: string, known: readonly string[]): string {
  const [name = ''] = /^[A-Za-z_.-]{1,32}(?=$|[\s:=])/.exec(key) ?? [];
  const shown = name === key ? key : `${name} ${MASK}`.trim();
  return `unknown setting ${JSON.stringify(shown)}; ${alternatives(name, known)}`;
}

function alternatives(name: string, known: readonly string[]): string {
  if (known.length <= LISTED_MAX) return `valid settings: ${known.join(', ')}`;
  const similar = known.filter((each) => each[0] === name[0]?.toLowerCase());
  const examples = similar.length === 0 ? '' : `, such as ${similar.join(', ')}`;
  return `settings have the names of the options in "flotilla serve --help"${examples}`;
}
