/** Returns the protocol's value for a name: its position in `names` plus one, because 0 means unspecified. */
export function enumValue<Value extends number, Name extends string>(
  names: readonly Name[],
  name: Name | undefined,
): Value {
  return (name === undefined ? 0 : names.indexOf(name) + 1) as Value;
}
