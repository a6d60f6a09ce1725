const DECIMAL = /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i;

export function isDecimal(text: string): boolean {
  return DECIMAL.test(text);
}

/** Compares two decimal numbers by all of their digits, so that 64-bit ids stay distinct. */
export function compareDecimals(left: string, right: string): number {
  if (left === right) return 0;
  // Rounding is monotonic, so only a tie needs the digits.
  const difference = Number(left) - Number(right);
  if (difference < 0 || difference > 0) return difference;
  const a = partsOf(left);
  const b = partsOf(right);
  if (a.sign !== b.sign || a.sign === 0) return a.sign - b.sign;
  if (a.exponent !== b.exponent) return a.sign * (a.exponent - b.exponent);
  const x = a.digits.padEnd(b.digits.length, '0');
  const y = b.digits.padEnd(a.digits.length, '0');
  return x === y ? 0 : x < y ? -a.sign : a.sign;
}

/** The number is `sign × 0.digits × 10^exponent`. */
function partsOf(text: string): { sign: number; digits: string; exponent: number } {
  const [, sign, whole = '', fraction = '', exponent = '0'] = DECIMAL.exec(text) ?? [];
  const digits = (whole + fraction).replace(/^0+/, '');
  return {
    sign: digits === '' ? 0 : sign === '-' ? -1 : 1,
    digits,
    exponent: Number(exponent) + digits.length - fraction.length,
  };
}
