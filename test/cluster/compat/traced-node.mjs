// Runs the server of the build in TRACED_ROOT. Logs to TRACE_PATH the relayed calls that it defines ("defines NAME")
// and that it has handled ("ACTOR NAME", with the actor id of the relaying node).
import { appendFileSync, readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { pathToFileURL } from 'node:url';

// Without a cluster key, these calls are made only after the call for managers found nothing, so NOT_FOUND counts too.
const FALLBACKS = ['schedule.cancel', 'recurring.pause', 'recurring.resume', 'recurring.delete'];

const dist = join(process.env.TRACED_ROOT, 'dist');
const load = (path) => import(pathToFileURL(join(dist, path)).href);
const trace = (line) => appendFileSync(process.env.TRACE_PATH, `${line}\n`);

const { RelayedCalls } = await load(
  readdirSync(dist, { recursive: true }).find((path) => basename(path) === 'relayed-calls.js'),
);
// Releases up to 0.2.0 call this method `answerTo`.
const method = 'register' in RelayedCalls.prototype ? 'register' : 'answerTo';
const register = RelayedCalls.prototype[method];
RelayedCalls.prototype[method] = function (name, answer) {
  trace(`defines ${name}`);
  register.call(this, name, (caller, relay) => {
    const send = relay.send.bind(relay);
    relay.send = (...args) => {
      trace(`${relay.from} ${name}`);
      relay.send = send;
      return send(...args);
    };
    return answer(caller, relay).catch((error) => {
      if (FALLBACKS.includes(name) && error.code === 'NOT_FOUND') trace(`${relay.from} ${name}`);
      throw error;
    });
  });
};

await load('cli/main.js');
