/** Earlier names of exported types. */
import type { Corruption, RepairAction } from '../inspect/verify-group.js';

/** @deprecated Use `Corruption`. */
export type Damage = Corruption;
/** @deprecated Use `RepairAction`. */
export type Remedy = RepairAction;
