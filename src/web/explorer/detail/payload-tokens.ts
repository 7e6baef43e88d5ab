// Indents JSON without parsing it into values, which would round large numbers and hide duplicate
// keys. Only whitespace between tokens changes.
import { decodeJson } from '../../../crypto/encoding.ts';

/** Larger payloads are shown as they are. */
const FORMATTED_CHARS_MAX = 64 * 1024;
const INDENT_MAX = 16;
const TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

/** Undefined unless the text is JSON of a moderate size. */
export function formatJson(text: string): string | undefined {
  if (text.length > FORMATTED_CHARS_MAX || decodeJson(text) === undefined) return undefined;
  let depth = 0;
  const newline = (): string => `\n${'  '.repeat(Math.min(depth, INDENT_MAX))}`;
  const pieces = text.match(TOKEN)?.map((token) => {
    if (token === '{' || token === '[') depth++;
    if (token === '}' || token === ']') {
      depth--;
      return newline() + token;
    }
    if (token === ':') return ': ';
    return /^[{[,]$/.test(token) ? token + newline() : token;
  });
  return pieces?.join('');
}

/**
 * Escapes control, bidirectional and invisible characters, which could disguise the text. Emoji and
 * some scripts need invisible ones, so those that follow a non-ASCII character are kept.
 * Every kind of line ending becomes a line feed.
 */
export function revealControls(text: string): string {
  return text
    .replace(/\r\n?/g, '\n')
    .replace(
      /(?![\n\t])[\p{Cc}\p{Bidi_Control}]|(?<!\P{ASCII})\p{Default_Ignorable_Code_Point}+/gu,
      (chars) => chars.replace(/[^]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`),
    );
}
