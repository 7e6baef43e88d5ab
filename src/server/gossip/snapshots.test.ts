// Tests which snapshots are forwarded.
import { verifySignedSnapshot } from '../../core/protocol/proofs/verify.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { addSignatures } from '../../core/crypto/note.ts';
import {
  formatLine,
  subscribeHeads,
  joinSnapshots,
  parseLine,
  snapshotTopic,
  type Received,
} from './snapshots.ts';
import { memoryNetwork, type MemoryGossip } from '../../../testutils/fakes/memory-gossip.ts';
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { NATIVE, signedLog, witness, type SignedLog } from '../../../testutils/fixtures/signed-log.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../../core/protocol/proofs/proof.ts';

const random = seededRandom(20);
const batches = Array.from({ length: 6 }, () => [random.bytes(32), random.bytes(32)]);
const log = signedLog(batches);
/** A log with the same key, but another history from version 4 on. */
const twoFaced = signedLog([
  ...batches.slice(0, 2),
  ...batches.slice(2).map(() => [random.bytes(32), random.bytes(32)]),
]);
/** A log with the same name, but another key. */
const impostor = signedLog(batches, { seed: 9 });

const snapshotOf = (of: SignedLog, version: number): SignedSnapshot =>
  parseSignedSnapshot(of.signedSnapshot(version));

interface Listener {
  readonly gossip: MemoryGossip;
  readonly received: Received[];
}

/** Three members in a line (attacker, middle, end) and a clock. */
async function chain() {
  const network = memoryNetwork();
  const clock = { now: 0 };
  const listeners: Listener[] = [];
  for (let i = 0; i < 2; i++) {
    const gossip = network.open();
    const received: Received[] = [];
    joinSnapshots(gossip, {
      trust: log.trust,
      primitives: NATIVE,
      now: () => clock.now,
      receive: (one) => received.push(one),
    });
    listeners.push({ gossip, received });
  }
  const [middle, end] = listeners as [Listener, Listener];
  await end.gossip.dial(middle.gossip.addresses()[0]!);
  const topic = snapshotTopic(log.trust.log);
  /** Connects another peer to the middle member. */
  async function sendAs(): Promise<(line: string) => Promise<number>> {
    const author = network.open();
    await author.dial(middle.gossip.addresses()[0]!);
    return (line) => author.publish(topic, encodeUtf8(line));
  }
  return { middle, end, send: await sendAs(), sendAs, clock };
}

const kinds = ({ received }: Listener): string[] =>
  received.map(({ kind, signedSnapshot }) => `${kind} ${signedSnapshot.snapshot.version}`);

it('forwards each signed snapshot once, in any order', async () => {
  const { middle, end, send } = await chain();
  for (const version of [1, 5, 3, 5, 1]) await send(formatLine(snapshotOf(log, version)));
  expect(kinds(middle)).toEqual(['new 1', 'new 5', 'new 3']);
  expect(kinds(end)).toEqual(kinds(middle));
  expect(
    verifySignedSnapshot(JSON.parse(formatLine(end.received[2]!.signedSnapshot)), log.trust).snapshot.version,
  ).toBe(3);
});

it('forwards periodic repeats of the latest snapshot only', async () => {
  const { end, send, clock } = await chain();
  for (const version of [3, 5]) await send(formatLine(snapshotOf(log, version)));
  clock.now += 2_000;
  for (const version of [3, 5, 5]) await send(formatLine(snapshotOf(log, version)));
  expect(kinds(end)).toEqual(['new 3', 'new 5', 'repeated 5']);
});

it('forwards a conflicting snapshot and reports both', async () => {
  const { end, send } = await chain();
  await send(formatLine(snapshotOf(log, 7)));
  await send(formatLine(snapshotOf(twoFaced, 7)));
  expect(kinds(end)).toEqual(['new 7', 'conflict 7']);
  expect(end.received[1]!.other).toEqual(snapshotOf(log, 7));
});

const honest = snapshotOf(log, 7);
const line = formatLine(honest);

it.each<[string, string]>([
  ['no JSON', 'hello'],
  ['a NUL byte', '\u0000'],
  ['another spelling', ` ${line}`],
  ['another field', line.replace('{', '{"x":1,')],
  ['a snapshot of another state', formatLine({ ...honest, snapshot: snapshotOf(log, 5).snapshot })],
  ['another version', line.replace('"version":7', '"version":9')],
  [
    'another hyper digest',
    formatLine({ ...honest, snapshot: { ...honest.snapshot, hyperDigest: random.bytes(32) } }),
  ],
  ['another time', formatLine({ ...honest, snapshot: { ...honest.snapshot, time: 1 } })],
  [
    'a checkpoint without its signature',
    formatLine({ ...honest, checkpoint: honest.checkpoint.replace(/— .*\n$/, '') }),
  ],
  [
    'a corrupt signature',
    formatLine({ ...honest, checkpoint: honest.checkpoint.replace(/.{4}\n$/, 'AAA=\n') }),
  ],
])('rejects %s without forwarding it', async (_name, forged) => {
  const { middle, end, send } = await chain();
  await send(forged);
  await send(line);
  expect(kinds(end)).toEqual(['new 7']);
  expect(end.gossip.stats().rejected).toBe(0);
  expect(middle.gossip.stats()).toMatchObject({ rejected: 1, accepted: 1 });
});

it('rejects another key with the same origin', async () => {
  const { middle, end, send } = await chain();
  await send(formatLine(snapshotOf(impostor, 7)));
  await send(line);
  expect(kinds(end)).toEqual(['new 7']);
  expect(middle.gossip.stats()).toMatchObject({ rejected: 1, accepted: 1 });
  expect(snapshotTopic(impostor.trust.log)).toBe(snapshotTopic(log.trust.log));
});

it('ignores a snapshot that is padded with signature lines', async () => {
  const { end, send } = await chain();
  await send(formatLine({ ...honest, checkpoint: `${honest.checkpoint}— x ${'A'.repeat(16_000)}\n` }));
  await send(line);
  expect(end.received.map((one) => formatLine(one.signedSnapshot))).toEqual([line]);
});

it('sends a joining node the snapshots that did not arrive over gossip, but accepts no forged one', async () => {
  const network = memoryNetwork();
  const agent = network.open();
  const node = network.open();
  const verifying = { trust: log.trust, primitives: NATIVE };
  joinSnapshots(agent, {
    ...verifying,
    now: () => 0,
    receive: () => undefined,
    heads: () => [snapshotOf(impostor, 7), honest],
  });
  const shown: SignedSnapshot[] = [];
  subscribeHeads(node, { ...verifying, receive: (one) => void shown.push(one) });
  await node.dial(agent.addresses()[0]!);
  await until('the snapshot is delivered', () => shown.length > 0);
  expect(shown[0]).toEqual(honest);
  expect(node.stats().rejected).toBeGreaterThan(0);
});

it('parses only the canonical encoding', () => {
  expect(parseLine(line)).toEqual(honest);
  for (const text of [`${line}\n`, line.replace(',', ', '), '{}', '']) {
    expect(codeOf(() => parseLine(text))).toBe('proof-malformed');
  }
});

describe('a snapshot that an attacker relays before it is cosigned', () => {
  const cosigner = witness(5);
  function cosigned(version: number, seconds = 1): string {
    const one = snapshotOf(log, version);
    const { historyDigest: root } = one.snapshot;
    const lines = cosigner.cosign({ origin: log.trust.log.name, size: version + 1, root }, seconds);
    return formatLine({ ...one, checkpoint: addSignatures(one.checkpoint, lines) });
  }

  it('is forwarded again with its cosignatures, even when no longer the latest', async () => {
    const { end, send, sendAs } = await chain();
    await send(line);
    await send(formatLine(snapshotOf(log, 9)));
    const author = await sendAs();
    await author(cosigned(7));
    await author(cosigned(7));
    expect(kinds(end)).toEqual(['new 7', 'new 9', 'repeated 7']);
    expect(formatLine(end.received[2]!.signedSnapshot)).toBe(cosigned(7));
  });

  it('gets fresh cosignatures although the attacker keeps repeating it', async () => {
    const { end, send, sendAs, clock } = await chain();
    const author = await sendAs();
    await send(line);
    for (let seconds = 10; seconds <= 30; seconds += 10) {
      clock.now = seconds * 1_000 - 1;
      await send(line);
      clock.now += 1;
      await author(cosigned(7, seconds));
      expect(formatLine(end.received.at(-1)!.signedSnapshot)).toBe(cosigned(7, seconds));
    }
  });

  it('is forwarded in a limited number of variants', async () => {
    const { end, send } = await chain();
    await send(line);
    for (let seconds = 1; seconds <= 50; seconds++) await send(cosigned(7, seconds));
    expect(kinds(end)).toEqual(['new 7', 'repeated 7']);
    await send(formatLine(snapshotOf(log, 9)));
    for (let member = 0; member < 3; member++) await send(line);
    expect(kinds(end)).toEqual(['new 7', 'repeated 7', 'new 9']);
  });
});

it('sends the latest snapshot to a joining node but not to agents', async () => {
  const { middle, end, send } = await chain();
  for (const version of [1, 5, 3]) await send(formatLine(snapshotOf(log, version)));
  const observed = kinds(end);
  const node = middle.gossip;
  const shown: number[] = [];
  subscribeHeads(node, {
    trust: log.trust,
    primitives: NATIVE,
    receive: ({ snapshot }) => void shown.push(snapshot.version),
  });
  node.cut(end.gossip.id);
  await end.gossip.dial(node.addresses()[0]!);
  await until('the snapshot is delivered', () => shown.length > 0);
  expect(new Set(shown)).toEqual(new Set([5]));
  expect(kinds(end)).toEqual(observed);
});
