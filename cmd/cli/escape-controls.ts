// Keeps logged data from sending commands to a terminal. All output of a command passes through
// here, whatever its destination, because a pipe or a file may be displayed later.

/**
 * C0, DEL and C1, except tab, LF and CR; and the characters that end a line or change the direction
 * of text. JSON.stringify escapes only C0.
 */
// eslint-disable-next-line no-control-regex
const CONTROLS = /[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]/g;

export function hasControls(text: string): boolean {
  return text.search(CONTROLS) >= 0;
}

/** JSON keeps its value: it has these characters only in strings, where \uXXXX denotes the same. */
export function escapeControls(text: string): string {
  return text.replace(CONTROLS, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`);
}
