// Reads a stream of bytes into memory, such as the body of an HTTP message.

/**
 * Reads the whole stream. Rejects with the error of `tooLong` if it has more than `bytesMax` bytes.
 */
export async function readLimited(
  stream: AsyncIterable<unknown>,
  bytesMax: number,
  tooLong: () => Error,
): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let length = 0;
  for await (const part of stream) {
    if (!(part instanceof Uint8Array)) continue;
    length += part.length;
    if (length > bytesMax) throw tooLong();
    parts.push(part);
  }
  const bytes = new Uint8Array(length);
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}
