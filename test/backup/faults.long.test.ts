import { test } from 'node:test';
import { scaled } from '../support/scale.ts';
import { Simulation } from './simulation.ts';

const { BACKUP_SEED, BACKUP_SEEDS } = process.env;
const FIRST_SEED = Number(BACKUP_SEED ?? scaled(1, Date.now() % 1_000_000_000));
const SEEDS = Number(BACKUP_SEEDS ?? (BACKUP_SEED === undefined ? scaled(4, 200) : 1));

for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++)
  test(`the bucket restores correctly after every request (BACKUP_SEED=${seed})`, () => new Simulation(seed).run());
