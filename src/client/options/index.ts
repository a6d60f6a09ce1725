/** Checks an application's options and warns of its mistakes. The offline tools share this part. */

export { warnIfRejected } from './callbacks.ts';
