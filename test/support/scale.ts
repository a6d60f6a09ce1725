/** True under `npm test -- --soak`, or if `SOAK=1` is set. */
export const IS_SOAK = process.env['SOAK'] === '1';

/** Chooses the size of a random or repeated test: `short` in `npm test` and CI, `soak` in a soak run. */
export function scaled<T>(short: T, soak: T): T {
  return IS_SOAK ? soak : short;
}
