import { systemLoop } from '../../async/index.js';
import type { Clock } from '../ports.js';

/** The host's real clocks and timers. */
export const systemClock: Clock = { utcMs: () => Date.now(), ...systemLoop };
