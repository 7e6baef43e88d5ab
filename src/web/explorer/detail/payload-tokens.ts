// Indents JSON without parsing it into values, which would round large numbers and hide duplicate
// keys. Only whitespace between tokens changes.
import { decodeJson } from '../../../core/crypto/encoding.ts';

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
