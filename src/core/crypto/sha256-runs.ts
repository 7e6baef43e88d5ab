// Batched SHA-256 for short messages, four at a time in WebAssembly SIMD lanes. More than twice as
// fast as one OpenSSL call per message, where call overhead dominates. Without it, digest-only bulk
// appends over HTTP are about 15% slower.
//
// A module for runs is generated for a fixed message length: an optional one-byte prefix and a run
// of data, in up to three 64-byte blocks. One more module takes messages of any length, which the
// caller pads and groups by their number of blocks.
import { copyWords, viewOf } from '../base/bytes.ts';
import { assert } from '../base/errors.ts';
import { BLOCK_BYTES, DIGEST_BYTES, RUN_BYTES_MAX, type Hash } from './hash.ts';

/** Hashes each run and writes the digests contiguously to `out` at offset `at`. */
export type HashRuns = (runs: Uint8Array, out: Uint8Array, at: number) => void;

/** The WebAssembly global, which Node's type definitions lack. */
declare const WebAssembly: {
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (module: object) => { readonly exports: unknown };
};

const LANES = 4;
/** Maximum number of messages that one call into the module hashes. */
const MESSAGES_MAX = 256;
// The layout of the module's memory: 64 constants, the blocks of four messages, digests, data.
const VECTOR_BYTES = 16;
const BLOCKS_AT = 64 * 4;
const DIGESTS_AT = BLOCKS_AT + 48 * VECTOR_BYTES;
const DATA_AT = DIGESTS_AT + MESSAGES_MAX * DIGEST_BYTES;

// FIPS 180-4 constants: the first 32 fractional bits of the roots of the first 64 primes.
const primes: number[] = [];
for (let n = 2; primes.length < 64; n++) if (primes.every((prime) => n % prime > 0)) primes.push(n);
const bitsOf = (root: number): number => Math.floor((root % 1) * 2 ** 32);

function instantiate(code: Code) {
  const module = new WebAssembly.Module(moduleOf(code));
  const { memory, hash } = new WebAssembly.Instance(module).exports as {
    readonly memory: { readonly buffer: ArrayBuffer };
    readonly hash: (groups: number, blocks?: number) => void;
  };
  const view = new DataView(memory.buffer);
  for (const [i, prime] of primes.entries()) view.setUint32(4 * i, bitsOf(Math.cbrt(prime)), true);
  return { hash, view, bytes: new Uint8Array(memory.buffer) };
}

export function createHashRuns(prefix: number | undefined, runBytes: number): HashRuns {
  assert(runBytes > 0 && runBytes <= RUN_BYTES_MAX, `runs of ${runBytes} bytes`);
  const { hash, bytes } = instantiate(runsCode(prefix, runBytes));
  return (runs, out, at) => {
    const count = runs.length / runBytes;
    assert(Number.isInteger(count), `${runs.length} bytes is not a multiple of ${runBytes}`);
    for (let from = 0; from < count; from += MESSAGES_MAX) {
      const to = Math.min(from + MESSAGES_MAX, count);
      bytes.set(runs.subarray(from * runBytes, to * runBytes), DATA_AT);
      hash(Math.ceil((to - from) / LANES));
      const digests = bytes.subarray(DIGESTS_AT, DIGESTS_AT + (to - from) * DIGEST_BYTES);
      out.set(digests, at + from * DIGEST_BYTES);
    }
  };
}

/**
 * Maximum blocks of a padded message. Longer messages go to OpenSSL, whose call overhead no longer
 * matters for them.
 */
const PADDED_BLOCKS_MAX = 12;
const LANE_BYTES = PADDED_BLOCKS_MAX * BLOCK_BYTES;
/**
 * The memory offset of the waiting messages with this number of blocks. Each number of blocks has
 * room for one group of four.
 */
const groupAt = (blocks: number): number => DATA_AT + (blocks - 1) * LANES * LANE_BYTES;

/**
 * Creates `Hash.many`, which hashes messages of any length in groups of four. Without it, bulk
 * appends of labelled events lose about a quarter of their throughput.
 */
export function createHashMany(digestTo: Hash['digestTo']): NonNullable<Hash['many']> {
  const { hash, view, bytes } = instantiate(paddedCode());
  /** For each number of blocks: how many messages are waiting, and the offsets of their digests. */
  const waiting = new Uint8Array(PADDED_BLOCKS_MAX + 1);
  const targets = new Uint32Array(LANES * waiting.length);
  let out: { readonly bytes: Uint8Array; readonly view: DataView } | undefined;

  function hashGroup(blocks: number): void {
    hash(groupAt(blocks), blocks);
    for (let lane = 0; lane < waiting[blocks]!; lane++) {
      const from = DIGESTS_AT + lane * DIGEST_BYTES;
      copyWords(view, from, out!.view, targets[LANES * blocks + lane]!, DIGEST_BYTES);
    }
    waiting[blocks] = 0;
  }

  function add(source: Uint8Array, from: number, to: number, at: number): void {
    const length = to - from;
    // Padding takes at least nine bytes.
    const blocks = (length + 9 + BLOCK_BYTES - 1) >>> 6;
    if (blocks > PADDED_BLOCKS_MAX) {
      digestTo(source.subarray(from, to), out!.bytes, at);
      return;
    }
    const lane = waiting[blocks]!++;
    targets[LANES * blocks + lane] = at;
    const start = groupAt(blocks) + lane * LANE_BYTES;
    const lengthAt = start + blocks * BLOCK_BYTES - 4;
    for (let i = start + (length & ~3); i < lengthAt; i += 4) view.setInt32(i, 0);
    if (length === source.length) bytes.set(source, start);
    // Creating a view costs more than copying a few bytes.
    else if (blocks === 1) for (let i = 0; i < length; i++) bytes[start + i] = source[from + i]!;
    else bytes.set(source.subarray(from, to), start);
    bytes[start + length] = 0x80;
    view.setUint32(lengthAt, 8 * length);
    if (lane === LANES - 1) hashGroup(blocks);
  }

  return (digests, feed) => {
    assert(out === undefined, 'batches of hashes cannot be nested');
    out = { bytes: digests, view: viewOf(digests) };
    try {
      feed(add);
      for (let blocks = 1; blocks <= PADDED_BLOCKS_MAX; blocks++) if (waiting[blocks]! > 0) hashGroup(blocks);
    } finally {
      waiting.fill(0);
      out = undefined;
    }
  };
}

// --- Code generation. Most helpers emit operands, then one instruction.

/** Nested byte lists, flattened once at the end to avoid copying. */
type Code = readonly (number | Code)[];

// Codes of the WebAssembly binary format. SIMD arithmetic is on four 32-bit lanes.
const MAGIC_AND_VERSION = [0, 0x61, 0x73, 0x6d, 1, 0, 0, 0];
const SECTION = { type: 1, func: 3, memory: 5, export: 7, code: 10 };
const EXPORT = { func: 0, memory: 2 };
const TYPE = { none: 0x40, func: 0x60, v128: 0x7b, i32: 0x7f };
const OP = {
  loop: 0x03,
  end: 0x0b,
  brIf: 0x0d,
  localGet: 0x20,
  localSet: 0x21,
  i32Const: 0x41,
  i32Add: 0x6a,
  simd: 0xfd,
};
const SIMD = {
  load: 0x00,
  load32Splat: 0x09,
  store: 0x0b,
  shuffle: 0x0d,
  splat: 0x11,
  and: 0x4e,
  or: 0x50,
  xor: 0x51,
  load32Lane: 0x56,
  store32Lane: 0x5a,
  shl: 0xab,
  shrU: 0xad,
  add: 0xae,
};

// Indexes of the local variables: two parameters, further integers, then vectors.
const GROUPS = 0;
const BLOCKS = 1;
const PARTS = 2;
const DATA = 3;
const DIGESTS = 4;
const BLOCK = 5;
const CONSTANTS = 6;
const SUM = 7;
const NUMBERS = SUM - 2;
const state = Array.from({ length: 8 }, (_, i) => SUM + 1 + i);
const before = state.map((local) => local + 8);
const words = Array.from({ length: 16 }, (_, i) => SUM + 17 + i);
const VECTORS = 33;

const get = (local: number): Code => [OP.localGet, local];
const set = (local: number, value: Code): Code => [value, OP.localSet, local];
const number = (value: number): Code => [OP.i32Const, leb(value)];
const move = (local: number, by: number): Code => set(local, [get(local), number(by), OP.i32Add]);
/** Emits a loop that decrements `local` to 0. */
const countDown = (local: number, code: Code): Code => {
  const isLeft = [move(local, -1), get(local)];
  return [OP.loop, TYPE.none, code, isLeft, OP.brIf, 0, OP.end];
};

const vector = (code: number, ...operands: readonly Code[]): Code => [operands, OP.simd, leb(code)];
const load = (at: Code, offset: number): Code => [vector(SIMD.load, at), 0, leb(offset)];
const loadSplat = (at: Code, offset: number): Code => [vector(SIMD.load32Splat, at), 0, leb(offset)];
const store = (at: Code, offset: number, value: Code): Code => [
  vector(SIMD.store, at, value),
  0,
  leb(offset),
];
const and = (a: Code, b: Code): Code => vector(SIMD.and, a, b);
const or = (a: Code, b: Code): Code => vector(SIMD.or, a, b);
const xor = (a: Code, b: Code, c?: Code): Code => (c ? xor(xor(a, b), c) : vector(SIMD.xor, a, b));
const add = (...values: readonly Code[]): Code => values.reduce((a, b) => vector(SIMD.add, a, b));
const shift = (a: Code, bits: number): Code => vector(SIMD.shrU, a, number(bits));
const rotate = (a: Code, bits: number): Code => or(shift(a, bits), vector(SIMD.shl, a, number(32 - bits)));
const splat = (value: number): Code => vector(SIMD.splat, number(value | 0));
/** Byte-swaps each word, because SHA-256 is big-endian. */
const swap = (a: Code): Code => [vector(SIMD.shuffle, a, a), Array.from({ length: 16 }, (_, i) => i ^ 3)];

/**
 * Emits code that hashes BLOCKS blocks of four messages, from offset BLOCK on, and stores their
 * DIGESTS.
 */
function groupCode(loadWord: (i: number) => Code, blockBytes: number): Code {
  const rounds = words.map((_, i) => i);
  const block = [
    words.map((word, i) => set(word, loadWord(i))),
    state.map((local, i) => set(before[i]!, get(local))),
    set(CONSTANTS, number(0)),
    rounds.map(roundCode),
    set(PARTS, number(3)),
    countDown(PARTS, [move(CONSTANTS, 64), rounds.map((i) => [nextWord(i), roundCode(i)])]),
    state.map((local, i) => set(local, add(get(local), get(before[i]!)))),
    move(BLOCK, blockBytes),
  ];
  return [
    state.map((local, i) => set(local, splat(bitsOf(Math.sqrt(primes[i]!))))),
    countDown(BLOCKS, block),
    state.map((local, i) => [set(local, swap(get(local))), lanes.map((lane) => storeLane(local, i, lane))]),
  ];
}

/** Emits the body of `hash(offset, blocks)`, which hashes one group of padded messages. */
function paddedCode(): Code {
  const group = groupCode((i) => gatherWord(BLOCK, LANE_BYTES, i), BLOCK_BYTES);
  return [set(BLOCK, get(GROUPS)), set(DIGESTS, number(DIGESTS_AT)), group];
}

/** Emits the body of `hash(groups)`, which pads and hashes consecutive runs. */
function runsCode(prefix: number | undefined, runBytes: number): Code {
  const { length, blocks } = messageSize(prefix, runBytes);
  const group = [
    Array.from({ length: 16 * blocks }, (_, i) =>
      store(number(0), BLOCKS_AT + i * VECTOR_BYTES, messageWord(i, prefix, runBytes)),
    ),
    set(BLOCK, number(0)),
    set(BLOCKS, number(blocks)),
    groupCode((i) => load(get(BLOCK), BLOCKS_AT + i * VECTOR_BYTES), 16 * VECTOR_BYTES),
    move(DATA, LANES * runBytes),
    move(DIGESTS, LANES * DIGEST_BYTES),
  ];
  // With a prefix, message words start one byte before the data.
  return [
    set(DATA, number(DATA_AT + runBytes - length)),
    set(DIGESTS, number(DIGESTS_AT)),
    countDown(GROUPS, group),
  ];
}

const lanes = Array.from({ length: LANES }, (_, lane) => lane);

function storeLane(local: number, i: number, lane: number): Code {
  return [vector(SIMD.store32Lane, get(DIGESTS), get(local)), 0, leb(lane * DIGEST_BYTES + 4 * i), lane];
}

function messageSize(prefix: number | undefined, runBytes: number) {
  const length = runBytes + (prefix === undefined ? 0 : 1);
  // Padding takes at least nine bytes.
  return { length, blocks: Math.ceil((length + 9) / BLOCK_BYTES) };
}

/** Loads word `i` of four messages that are `stride` bytes apart, from the offset in `local` on. */
function gatherWord(local: number, stride: number, i: number): Code {
  const loadLane = (word: Code, lane: number): Code => {
    return [vector(SIMD.load32Lane, get(local), word), 0, leb(lane * stride + 4 * i), lane];
  };
  return [set(SUM, lanes.reduce(loadLane, splat(0))), swap(get(SUM))];
}

/** Emits code that computes word `i` of four padded runs. */
function messageWord(i: number, prefix: number | undefined, runBytes: number): Code {
  const { length, blocks } = messageSize(prefix, runBytes);
  const last = length >> 2;
  if (i > last) return splat(i === 16 * blocks - 1 ? 8 * length : 0);
  let word = gatherWord(DATA, runBytes, i);
  if (i === 0 && prefix !== undefined) word = or(and(word, splat(0x00ffffff)), splat(prefix << 24));
  const bits = 8 * (length % 4);
  return i === last ? or(and(word, splat(~(-1 >>> bits))), splat(0x80000000 >>> bits)) : word;
}

function nextWord(round: number): Code {
  const word = (i: number): Code => get(words[(round + i) % 16]!);
  const a = word(1);
  const b = word(14);
  const mixed = add(
    xor(rotate(a, 7), rotate(a, 18), shift(a, 3)),
    xor(rotate(b, 17), rotate(b, 19), shift(b, 10)),
  );
  return set(words[round]!, add(word(0), word(9), mixed));
}

/**
 * Emits one SHA-256 round. The working variables rotate their roles each round, instead of moving
 * their values.
 */
function roundCode(round: number): Code {
  const at = (i: number): number => state[(i + 16 - round) % 8]!;
  const value = (i: number): Code => get(at(i));
  const a = value(0);
  const b = value(1);
  const c = value(2);
  const d = value(3);
  const e = value(4);
  const f = value(5);
  const g = value(6);
  const h = value(7);
  const choice = xor(g, and(e, xor(f, g)));
  const majority = or(and(a, b), and(c, or(a, b)));
  const word = add(loadSplat(get(CONSTANTS), 4 * round), get(words[round]!));
  return [
    set(SUM, add(h, xor(rotate(e, 6), rotate(e, 11), rotate(e, 25)), choice, word)),
    set(at(3), add(d, get(SUM))),
    set(at(7), add(get(SUM), xor(rotate(a, 2), rotate(a, 13), rotate(a, 22)), majority)),
  ];
}

// --- Module encoding

function moduleOf(code: Code): Uint8Array {
  const name = (text: string): Code => [text.length, Array.from(text, (letter) => letter.charCodeAt(0))];
  const sized = (content: Code): Code => {
    const bytes = flat(content);
    return [leb(bytes.length), bytes];
  };
  const body = [2, NUMBERS, TYPE.i32, VECTORS, TYPE.v128, code, OP.end];
  const module = [
    MAGIC_AND_VERSION,
    [SECTION.type, sized([1, TYPE.func, 2, TYPE.i32, TYPE.i32, 0])],
    [SECTION.func, sized([1, 0])],
    [SECTION.memory, sized([1, 0, 1])],
    [SECTION.export, sized([2, name('memory'), EXPORT.memory, 0, name('hash'), EXPORT.func, 0])],
    [SECTION.code, sized([1, sized(body)])],
  ];
  return Uint8Array.from(flat(module));
}

function flat(code: Code, bytes: number[] = []): number[] {
  for (const part of code) {
    if (typeof part === 'number') bytes.push(part);
    else flat(part, bytes);
  }
  return bytes;
}

/** LEB128 encoding, valid for both signed and unsigned operands. */
function leb(value: number): Code {
  const bytes: number[] = [];
  let rest = value;
  for (; rest < -64 || rest > 63; rest >>= 7) bytes.push((rest & 0x7f) | 0x80);
  return [...bytes, rest & 0x7f];
}
