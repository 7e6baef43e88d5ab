// Human-readable counts and dates.

export function count(number: number, what: string): string {
  const words = number === 1 ? what : what.endsWith('y') ? `${what.slice(0, -1)}ies` : `${what}s`;
  return `${number.toLocaleString('en-US')} ${words}`;
}

export function dateOf(time: number): string {
  const date = new Date(time);
  // A log can sign a time beyond the range of dates.
  if (Number.isNaN(date.getTime())) return `Unix time ${time} ms`;
  return `${date.toISOString().slice(0, -8).replace('T', ' ')} UTC`;
}
