/** Disposes of the items that the list has by then, last first. Node.js 20 has no `AsyncDisposableStack`. */
export function disposingAll(items: readonly AsyncDisposable[]): AsyncDisposable {
  return {
    async [Symbol.asyncDispose]() {
      for (const item of items.toReversed()) await item[Symbol.asyncDispose]();
    },
  };
}
