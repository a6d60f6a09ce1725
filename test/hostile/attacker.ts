/**
 * The attacker process. Its arguments are a seed, a pattern that selects attacks, and the ports of all nodes (their
 * HTTP ports are 1,000 higher). Each lane runs attacks sequentially, and the seed alone determines their kind, target
 * and content. The process reports the start of each attack to its parent, and exits when the parent does.
 */
import { setMaxListeners } from 'node:events';
import { seededRandom } from '../../src/base/index.ts';
import { pick } from '../../src/sim/draws.ts';
import { Outsider } from '../support/faults/outsider.ts';
import { type Attack, hold } from './attack.ts';
import { anyCalls, gzipBombs, unfinishedRequests } from './calls.ts';
import {
  idleProducers,
  idleSockets,
  silentMembers,
  slowRequests,
  stalledEventStreams,
  stalledReaders,
  tails,
  unfinishedBodies,
} from './crowds.ts';
import { frameFlood, halfHeaders, noise, rapidReset } from './floods.ts';
import { websockets } from './sockets.ts';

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

/** Sends peer messages from a non-member, using only the information that nodes give to any caller. */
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
    // Every connection adds a listener.
    setMaxListeners(0, over.signal);
    const timer = setTimeout(() => over.abort(), ATTACK_MS);
    const own = seededRandom(random() * 2 ** 32);
    const attack = { port, httpPort: port + 1000, place, outsider, random: own, signal: over.signal };
    process.send?.({ lane, name, place });
    await ATTACKS[name]?.(attack);
    // Pause, so that attacks that are rejected immediately do not run in a tight loop.
    await hold(attack, PAUSE_MS);
    clearTimeout(timer);
    over.abort();
  }
}

process.on('disconnect', () => process.exit());
await Promise.all(Array.from({ length: LANES }, (_, lane) => attackInTurn(lane)));
