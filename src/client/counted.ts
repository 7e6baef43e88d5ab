// A number with its noun, for messages: "1 event", "2 events".

export function counted(count: number, what: string): string {
  return `${count} ${what}${count === 1 ? '' : 's'}`;
}
