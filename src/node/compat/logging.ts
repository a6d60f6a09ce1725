import { warnIfRejected } from '../../client/options/index.js';
import { createLogging as createUnguarded, type Logging, type LoggingOptions } from '../../telemetry/index.js';

/**
 * Creates a node's loggers. Throws if the log file cannot be opened.
 *
 * @example
 * const logging = createLogging({ levels: config.logLevels, destination: config.logDestination, actor: 1 });
 */
export function createLogging({ onDrop, ...options }: LoggingOptions): Logging {
  return createUnguarded({ ...options, onDrop: () => warnIfRejected('onDrop', onDrop?.()) });
}
