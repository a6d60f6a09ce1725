/** Preloaded by exit.test.ts. At exit, gives V8's compiler threads work and makes a garbage collection due. */

/** The optimizing compiler allocates a string when it folds the constants. */
function queueOptimization() {
  const fold = new Function(`const text = '${'a'.repeat(20)}'; return text + 'b' + 1.5;`);
  const optimize = "%PrepareFunctionForOptimization(f); f(); f(); %OptimizeFunctionOnNextCall(f, 'concurrent'); f();";
  new Function('f', optimize)(fold);
}

/** The baseline compiler allocates its code. It has no thread of its own in Node.js 20. */
function queueBaselineCompilation() {
  const body = 'target.call(target.value + 1);'.repeat(10_000);
  const functions = [1, 2, 3, 4].map((result) => new Function('target', `${body} return ${result};`));
  const target = { call: () => undefined, value: 1 };
  for (let round = 0; round < 10; round++) for (const run of functions) run(target);
}

process.on('exit', () => {
  if (process.versions.node.startsWith('20.')) queueOptimization();
  else queueBaselineCompilation();
  // Buffers count toward the heap's limit. From 64 MiB on, V8 would collect at once.
  globalThis.ballast = new ArrayBuffer(60_000_000);
});
