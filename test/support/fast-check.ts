/** fast-check with a fixed seed, so that a test run is repeatable. Soak runs draw a new seed each time. */
import * as fc from 'fast-check';
import { IS_SOAK } from './scale.ts';

if (!IS_SOAK) fc.configureGlobal({ seed: 1 });

export { fc };
