// Compares numbers by their text, because a double cannot tell 64-bit identifiers apart.

/**
 * Matches a decimal number. One side of the point may lack digits, as in `load=.5` or a sentence
 * that ends in `500.`
 */
const DECIMAL = /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i;

export function isDecimal(text: string): boolean {
  return DECIMAL.test(text);
}

/** Compares two decimal numbers. The result has the sign of `a - b`. */
export function compareDecimals(a: string, b: string): number {
  return comparisonWith(b)(a);
}

/** Compiles `compareDecimals` for one `b`, whose length then adds nothing to a comparison. */
export function comparisonWith(b: string): (a: string) => number {
  const rounded = Number(b);
  let exact: Decimal | undefined;
  // Rounding keeps the order, so only a tie needs the digits.
  return (a) => Number(a) - rounded || compareDigits(normalize(a), (exact ??= normalize(b)));
}

export function isSameNumber(a: string, b: string): boolean {
  return isDecimal(a) && isDecimal(b) && compareDecimals(a, b) === 0;
}

/** Turns 10.50 into 10.5, and 10.0 into 10. Any other text stays as it is. */
export function withoutTrailingZeros(text: string): string {
  if (!/^-?\d+\.\d+$/.test(text)) return text;
  let end = text.length;
  while (text[end - 1] === '0') end--;
  return text.slice(0, text[end - 1] === '.' ? end - 1 : end);
}

/** A normalized decimal, whose value is sign × 0.digits × 10^exponent. */
interface Decimal {
  readonly sign: number;
  /** The digits, without zeros at either end. */
  readonly digits: string;
  readonly exponent: number;
}

function normalize(text: string): Decimal {
  const [, sign, whole = '', fraction = '', exponent = '0'] = DECIMAL.exec(text)!;
  const digits = (whole + fraction).replace(/^0+/, '');
  if (digits === '') return { sign: 0, digits, exponent: 0 };
  let end = digits.length;
  while (digits[end - 1] === '0') end--;
  return {
    sign: sign === '-' ? -1 : 1,
    digits: digits.slice(0, end),
    exponent: Number(exponent) + digits.length - fraction.length,
  };
}

function compareDigits(a: Decimal, b: Decimal): number {
  if (a.sign !== b.sign) return a.sign - b.sign;
  if (a.exponent !== b.exponent) return a.sign * (a.exponent - b.exponent);
  if (a.digits === b.digits) return 0;
  return a.digits > b.digits ? a.sign : -a.sign;
}
