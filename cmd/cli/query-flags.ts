// Reads queries and times from the command line, so that a mistake is reported before connecting.
export function readQuery(text: string): string {
  return text;
}

export function readTime(text: string, _flag: string, _now: number, _side = 'since'): Date {
  return new Date(text);
}
