/**
 * The attacking process. Its arguments: a seed, a pattern of the attacks that it may make, and the ports of all nodes,
 * their HTTP ports 1,000 above. Each lane makes one attack after the other; which ones, on which nodes and with what
 * depends on the seed alone. Tells its parent of each that begins, and ends with it.
 */
import { setMaxListeners } from 'node:events';
import { seededRandom } from '../../src/base/index.js';
import { pick } from '../../src/sim/draws.js';
import { Outsider } from '../../test/support/faults/outsider.js';
import { type Attack, hold } from './attack.js';
import { anyCalls, gzipBombs, unfinishedRequests } from './calls.js';
import {
  idleProducers,
  idleSockets,
  silentMembers,
  slowRequests,
  stalledEventStreams,
  stalledReaders,
  tails,
  unfinishedBodies,
} from './crowds.js';
import { frameFlood, halfHeaders, noise, rapidReset } from './floods.js';
import { websockets } from './sockets.js';

const ATTACKS: Readonly<Record<string, (attack: Attack) => Promise<void>>> = {
  anyCalls,
  forgedMessages,
  frameFlood,
  gzipBombs,
  halfHeaders,
  idleProducers,
  idleSockets,
  noise,
  rapidReset,
  silentMembers,
  slowRequests,
  stalledEventStreams,
  stalledReaders,
  tails,
  unfinishedBodies,
  unfinishedRequests,
  websockets,
};
const LANES = 3;
const ATTACK_MS = 15_000;
const PAUSE_MS = 100;
const FORGED_MESSAGES = 200;

/** Messages between nodes from somebody who is none, with what every node tells every caller. */
async function forgedMessages({ outsider, place, random, signal }: Attack): Promise<void> {
  for (let sent = 0; sent < FORGED_MESSAGES && !signal.aborted; sent++) await outsider.attack(place, random);
}

const [seed, only = '', ...ports] = process.argv.slice(2);
const names = Object.keys(ATTACKS).filter((name) => new RegExp(only).test(name));
const outsider = await Outsider.meet(ports.map((port) => `127.0.0.1:${port}`));

async function attackInTurn(lane: number): Promise<never> {
  const random = seededRandom(Number(seed) * LANES + lane);
  for (;;) {
    const name = pick(random, names);
    const place = Math.floor(random() * ports.length);
    const port = Number(ports[place]);
    const over = new AbortController();
    // Each connection listens.
    setMaxListeners(0, over.signal);
    const timer = setTimeout(() => over.abort(), ATTACK_MS);
    const own = seededRandom(random() * 2 ** 32);
    const attack = { port, httpPort: port + 1000, place, outsider, random: own, signal: over.signal };
    process.send?.({ lane, name, place });
    await ATTACKS[name]?.(attack);
    // An attack that is refused at once is not made without a pause.
    await hold(attack, PAUSE_MS);
    clearTimeout(timer);
    over.abort();
  }
}

process.on('disconnect', () => process.exit());
await Promise.all(Array.from({ length: LANES }, (_, lane) => attackInTurn(lane)));
