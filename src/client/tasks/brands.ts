/** Makes `instanceof` work across copies of this library, such as those of a framework that bundles each route. */
export function brand(type: abstract new (...parameters: never[]) => unknown, name: string): void {
  const mark = Symbol.for(`flotilla.${name}`);
  Object.defineProperty(type.prototype, mark, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // Subclasses inherit this, and have instances of their own.
      return this === type ? mark in new Object(value) : Function.prototype[Symbol.hasInstance].call(this, value);
    },
  });
}
