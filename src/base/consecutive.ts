/** Returns `count` consecutive numbers starting at `first`. `Array.from` with a length is ten times slower. */
export function consecutive(first: number, count: number): number[] {
  const numbers: number[] = [];
  while (numbers.length < count) numbers.push(first + numbers.length);
  return numbers;
}
