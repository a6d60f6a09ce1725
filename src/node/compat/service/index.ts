/**
 * Declares the deprecated `node.service` as it was released, so that the service layer can grow without publishing its
 * new members. `startNode` assigns the real service to these types. The operations are properties instead of methods,
 * because the compiler checks only those strictly.
 */

import { unrestricted as unrestrictedCaller } from '../../../base/index.js';
import type { Caller } from './calls.js';

export type { NewBatch, Receipt } from './appends.js';
export type { ReadPart, ReadRequest } from './reads.js';
export type { Service } from './service.js';
export type { Caller };

/** Returns a caller with all permissions. */
export const unrestricted: (principal: string) => Caller = unrestrictedCaller;
