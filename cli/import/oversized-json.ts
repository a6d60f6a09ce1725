import { LIMITS } from '../../src/base/index.ts';
import { memberTexts } from '../../src/codecs/index.ts';
import { findColumn, isData, type MapRule, placeholdersOf } from './map-rules.ts';

/**
 * Explains why a JSON line is too large for an event, if that is certain without parsing it, which would take many
 * times its size in memory. A long line can be valid, because of escapes and unmapped keys.
 */
export function oversizeProblem(line: string, rules: readonly MapRule[]): string | undefined {
  const limit = LIMITS.eventDataBytesMax;
  if (line.length <= limit) return undefined;
  if (/^\s*\[/.test(line)) return `is a JSON array of more than ${limit} bytes; convert it with: jq -c '.[]'`;
  const members = membersOf(line);
  const keys = [...members.keys()];
  const names = placeholdersOf(rules.filter(({ field }) => field !== 'dataBase64')).map(({ name }) => name);
  if (members.has('namespace') && !rules.some(({ field }) => isData(field))) names.push('data');
  const oversized = names.find((name) => {
    const path = findColumn(keys, name);
    return path?.keys.length === 0 && leastBytesOf(members.get(keys[path.column] ?? '') ?? '') > limit;
  });
  return oversized && `the value of "${oversized}" exceeds the limit of ${limit} bytes for an event`;
}

function membersOf(line: string): ReadonlyMap<string, string> {
  try {
    return memberTexts(line);
  } catch {
    // The parser reports the syntax error.
    return new Map();
  }
}

/** Subtracts the quotes, and assumes that each escape takes six characters for one byte. */
function leastBytesOf(json: string): number {
  let bytes = json.length - 2;
  for (let at = json.indexOf('\\'); at >= 0; at = json.indexOf('\\', at + 1)) bytes -= 5;
  return bytes;
}
