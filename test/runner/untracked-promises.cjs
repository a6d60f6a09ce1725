/**
 * Preloaded into test processes. The test harness of Node.js installs an async hook that records every promise, to
 * attribute uncaught errors to a test. That doubles the run time of tests that create millions of promises. This file
 * limits the hook to the tests themselves. An uncaught error then fails the file instead of one test.
 */
const hooks = require('node:async_hooks');

if (process.versions.node.startsWith('26.') && process.argv[1]?.endsWith('batch.ts')) {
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
  // The harness keeps the patched functions that it imports here. All other code gets the originals.
  require('node:test');
  Object.assign(hooks, { AsyncResource, createHook });
}
