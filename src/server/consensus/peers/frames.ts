// Peer stream framing: u32 length ‖ u8 kind ‖ payload. Oversized frames are rejected before they
// are buffered.
import { MAX_MESSAGE_BYTES } from '../raft/codec.ts';

/** The `Upgrade` header of the request after which a connection carries only frames. */
export const FRAMES_PROTOCOL = 'qed-frames';

export const MESSAGE_FRAME = 1;
/** Carries up to 16 bytes of the sender's choice. A pong returns them. */
export const PING_FRAME = 2;
export const PONG_FRAME = 3;

export interface Frame {
  readonly kind: number;
  readonly payload: Uint8Array;
}

const PING_BYTES_MAX = 16;
const HEADER_BYTES = 5;

export function formatFrame(kind: number, payload: Uint8Array): Uint8Array {
  // Small buffers come from a pool.
  const frame = Buffer.allocUnsafe(HEADER_BYTES + payload.length);
  frame.writeUInt32BE(payload.length);
  frame[4] = kind;
  frame.set(payload, HEADER_BYTES);
  return frame;
}

/**
 * Returns an incremental frame parser. It returns undefined on malformed input and must not be
 * called again.
 */
export function createFrameReader(): (chunk: Uint8Array) => readonly Frame[] | undefined {
  let parts: Uint8Array[] = [];
  let length = 0;

  /**
   * Makes sure that the first part holds at least `count` bytes, and returns it without consuming
   * it.
   */
  function peek(count: number): Uint8Array {
    if (parts[0]!.length < count) parts = [new Uint8Array(Buffer.concat(parts))];
    return parts[0]!;
  }

  return (chunk) => {
    parts.push(chunk);
    length += chunk.length;
    const frames: Frame[] = [];
    while (length >= HEADER_BYTES) {
      const head = peek(HEADER_BYTES);
      const payloadBytes = new DataView(head.buffer, head.byteOffset).getUint32(0);
      const kind = head[4]!;
      if (payloadBytes > (limits[kind] ?? -1)) return undefined;
      const frameBytes = HEADER_BYTES + payloadBytes;
      if (length < frameBytes) break;
      const bytes = peek(frameBytes);
      frames.push({ kind, payload: bytes.subarray(HEADER_BYTES, frameBytes) });
      const rest = bytes.subarray(frameBytes);
      parts = rest.length > 0 ? [rest, ...parts.slice(1)] : parts.slice(1);
      length -= frameBytes;
    }
    return frames;
  };
}

const limits: Readonly<Record<number, number>> = {
  [MESSAGE_FRAME]: MAX_MESSAGE_BYTES,
  [PING_FRAME]: PING_BYTES_MAX,
  [PONG_FRAME]: PING_BYTES_MAX,
};
