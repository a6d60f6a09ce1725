/** The data of the `recommended` load. Both stores' clients validate each event that they append or load. */
import { z } from 'zod';
import { deposit } from './backend.ts';

/** The number of distinct tags. */
const USERS = 10_000;

export type TypedDeposit = ReturnType<typeof deposit>;

export const DEPOSIT_SCHEMA: z.ZodType<TypedDeposit, TypedDeposit> = z.object({
  at: z.number(),
  amount: z.int().positive(),
  currency: z.string().length(3),
  channel: z.enum(['web', 'branch']),
  reference: z.string(),
  user: z.string(),
});

export const typedDeposit = (): TypedDeposit => deposit(String(Math.floor(Math.random() * USERS)).padStart(20, '0'));
