/**
 * Preloaded into a node with `node --require`. Shifts its wall clock by SHIFTED_CLOCK_MS, but not its monotonic clock.
 */
const shiftMs = Number(process.env.SHIFTED_CLOCK_MS);
if (!Number.isSafeInteger(shiftMs)) throw new Error('SHIFTED_CLOCK_MS must be a number of milliseconds');

const RealDate = Date;
const now = () => RealDate.now() + shiftMs;

globalThis.Date = new Proxy(RealDate, {
  construct: (target, args, newTarget) => Reflect.construct(target, args.length === 0 ? [now()] : args, newTarget),
  apply: () => new RealDate(now()).toString(),
  get: (target, name, receiver) => (name === 'now' ? now : Reflect.get(target, name, receiver)),
});
