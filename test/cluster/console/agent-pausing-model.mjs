/** A preload that makes the model of cluster-examples/agent pause after eight tokens while a file exists. */
import { existsSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { model as scripted } from '../../../cluster-examples/agent/model.mjs';

registerHooks({
  resolve: (specifier, context, next) => next(specifier === './model.mjs' ? import.meta.url : specifier, context),
});

export function model(history, signal, onToken) {
  let tokens = 0;
  return scripted(history, signal, async (token) => {
    await onToken(token);
    if (++tokens === 8) while (existsSync(process.env.PAUSE_FILE)) await sleep(20, undefined, { signal });
  });
}
