/**
 * Preloaded into test processes. The test harness of Node 20 installs an async hook that records every promise, to
 * attribute uncaught errors to a test. That doubles the run time of simulations, which create millions of promises.
 * For those, this shows the hook only the tests themselves. An uncaught error then fails the file instead of one test.
 */
const hooks = require('node:async_hooks');

/** Matches both a single test file and the entry point that run.mjs writes for a directory. */
const SIMULATIONS = /\/(test\/|slow-|quick-)(group-zero|machine|offline|service|sim|storage|stream)[/.-]/;

if (process.versions.node.startsWith('20.') && SIMULATIONS.test(process.argv[1])) {
  const { AsyncResource, createHook } = hooks;
  let onResource;
  hooks.createHook = ({ init }) => {
    onResource = init;
    return { enable: () => undefined, disable: () => undefined };
  };
  hooks.AsyncResource = class extends AsyncResource {
    constructor(type, options) {
      super(type, options);
      onResource?.(this.asyncId(), type, this.triggerAsyncId(), this);
    }
  };
  // The harness keeps what it imports here; all other code gets the originals.
  require('node:test');
  Object.assign(hooks, { AsyncResource, createHook });
}
