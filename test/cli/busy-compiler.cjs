/** Preloaded by exit.test.ts. At exit, gives V8's compiler threads work and makes a garbage collection due. */

/** The baseline compiler allocates its code. */
function queueBaselineCompilation() {
  const body = 'target.call(target.value + 1);'.repeat(10_000);
  const functions = [1, 2, 3, 4].map((result) => new Function('target', `${body} return ${result};`));
  const target = { call: () => undefined, value: 1 };
  for (let round = 0; round < 10; round++) for (const run of functions) run(target);
}

process.on('exit', () => {
  queueBaselineCompilation();
  // Buffers count toward the heap's limit. From 64 MiB on, V8 would collect at once.
  globalThis.ballast = new ArrayBuffer(60_000_000);
});
