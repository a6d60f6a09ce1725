import { InvalidArgumentError } from 'commander';

export function invalid(expected: string): never {
  throw new InvalidArgumentError(`Expected ${expected}.`);
}

export function atLeast(min: number): (text: string) => number {
  return (text) =>
    /^\d{1,10}$/.test(text) && Number(text) >= min ? Number(text) : invalid(`a whole number of at least ${min}`);
}
