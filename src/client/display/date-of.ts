// The form of a time in reports.

export function dateOf(time: number): string {
  const date = new Date(time);
  // A log can sign a time beyond the range of dates.
  if (Number.isNaN(date.getTime())) return `Unix time ${time} ms`;
  return `${date.toISOString().slice(0, -8).replace('T', ' ')} UTC`;
}
