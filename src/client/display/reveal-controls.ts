// Makes the characters visible with which a writer could disguise logged text.

/**
 * Escapes control, bidirectional and invisible characters, which could disguise the text. Emoji and
 * some scripts need invisible characters, so those that follow a non-ASCII character are kept.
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
