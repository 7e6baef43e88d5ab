// Measures, cuts and wraps text by terminal columns. Control characters must be escaped first.
import { eastAsianWidth } from 'get-east-asian-width';

/** Verdicts and advice fit in this many columns, whatever their destination. */
export const LINE_WIDTH = 80;

const ZERO_WIDTH = /[\p{Mn}\p{Me}\u200b-\u200f]/u;
/** Turns the narrow character before it into a wide emoji. */
const EMOJI_SELECTOR = '\ufe0f';

function widthOfCharacter(character: string): number {
  if (character <= '~' || character === EMOJI_SELECTOR) return 1;
  return ZERO_WIDTH.test(character) ? 0 : eastAsianWidth(character.codePointAt(0)!);
}

/** Joined emoji count separately, because some terminals draw them so. */
export function widthOf(text: string): number {
  let width = 0;
  for (const character of text) width += widthOfCharacter(character);
  return width;
}

/** Ends the text with an ellipsis if it is wider than `width`. */
export function truncate(text: string, width: number): string {
  let kept = '';
  let used = 0;
  for (const character of text) {
    used += widthOfCharacter(character);
    if (used > width) return `${kept}…`;
    if (used < width) kept += character;
  }
  return text;
}

export function pad(text: string, width: number): string {
  return text + ' '.repeat(Math.max(0, width - widthOf(text)));
}

/** Breaks a line between words, and indents its continuation. A longer word stays whole. */
export function wrap(line: string, width = LINE_WIDTH): string {
  const lines = [''];
  for (const word of line.match(/ *[^ ]+/gy) ?? []) {
    const last = lines.pop()!;
    if (last === '' || widthOf(last + word) <= width) lines.push(last + word);
    else lines.push(last, `    ${word.trimStart()}`);
  }
  return lines.join('\n');
}
