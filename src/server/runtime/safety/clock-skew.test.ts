// Tests timestamp validation.
import { encodeU64 } from '../../../core/crypto/encoding.ts';
import { QedError } from '../../../core/base/errors.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { createClockSkewGuard, validateTimestamp, RELEASED } from './clock-skew.ts';
import { createRouter } from '../../consensus/peers/peer-call.ts';

const NOW = RELEASED + 400 * 864e5;
const YEAR = 365.25 * 864e5;
const HOUR = 36e5;

it.each([
  ['the first event of a new log', NOW, undefined, [NOW], true],
  ['after two years offline', NOW + 2 * YEAR, NOW, [NOW + 2 * YEAR], true],
  ['after nine years on the same release', NOW + 9 * YEAR, NOW, [NOW + 9 * YEAR], true],
  ['a clock that is seconds ahead of its peers', NOW + 5000, NOW, [NOW + 5000, NOW, NOW - 3000], true],
  ['a clock that is behind', NOW - HOUR, NOW, [NOW - HOUR, NOW, NOW], true],
  ['a log whose entries are dated ahead', NOW, NOW + 69 * YEAR, [NOW, NOW, NOW], true],
  ['one of three clocks is behind', NOW, NOW, [NOW, NOW - HOUR, NOW], true],
  ['a clock reset to the epoch', 0, undefined, [0], false],
  ['a clock reset to the epoch in an existing log', 0, NOW, [0], false],
  ['decades ahead, alone', NOW + 69 * YEAR, NOW, [NOW + 69 * YEAR], false],
  ['decades ahead in a new log', NOW + 69 * YEAR, undefined, [NOW + 69 * YEAR], false],
  ['no date at all', Number.MAX_SAFE_INTEGER, NOW, [NOW], false],
  ['an hour ahead of two others', NOW + HOUR, NOW, [NOW + HOUR, NOW, NOW], false],
  ['an hour ahead of the only other', NOW + HOUR, NOW, [NOW + HOUR, NOW], false],
])('%s', (_what, time, lastTime, clocks, isTaken) => {
  expect(validateTimestamp(time, { lastTime, clocks }) === undefined).toBe(isTaken);
});

it('samples peer clocks once, and again before rejecting', async () => {
  let own = NOW;
  let theirs = NOW;
  let requested = 0;
  const reported: string[] = [];
  const responding = (nodeId: string): Peer => ({
    nodeId,
    fetch: () => Promise.resolve(encodeU64((requested++, theirs))),
  });
  const silent: Peer = { nodeId: 'c', fetch: () => Promise.reject(new QedError('unreachable', 'c')) };
  const clocks = createClockSkewGuard({
    now: () => own,
    peers: () => [responding('b'), silent],
    peersRequired: () => 1,
    lastTime: () => NOW,
    onWrong: (error) => void reported.push(error.code),
  });
  for (let at = 0; at < 3; at++) await clocks.check(own);
  expect(requested).toBe(1);
  // After a suspend, stale offsets make the local clock appear to be ahead.
  own = theirs = NOW + 5 * HOUR;
  await clocks.check(own);
  expect(requested).toBe(2);
  own += HOUR;
  expect(await codeOfPromise(clocks.check(own))).toBe('clock-wrong');
  expect(reported).toEqual(['clock-wrong']);
  // The times of other nodes' records are checked against the same clocks.
  await clocks.check(theirs);
  expect(await createRouter(clocks.routes)('clock')).toEqual(encodeU64(own));
  expect(await createRouter(clocks.routes)('clock/1')).toBeUndefined();
});

it('validates a forwarded record synchronously, and samples peers in the background', async () => {
  let theirs = NOW;
  const peer: Peer = { nodeId: 'b', fetch: () => Promise.resolve(encodeU64(theirs)) };
  const reported: string[] = [];
  const clocks = createClockSkewGuard({
    now: () => NOW - HOUR,
    peers: () => [peer],
    peersRequired: () => 1,
    lastTime: () => undefined,
    onWrong: (error) => void reported.push(error.code),
  });
  // The local clock is behind, and no peer has been sampled yet.
  expect(clocks.accepts(NOW)).toBe(false);
  await clocks.sample();
  theirs = NOW - HOUR;
  expect(clocks.accepts(NOW - HOUR)).toBe(true);
});

describe('a clock that is an hour ahead', () => {
  function guardWith(responds: () => boolean, peersRequired = 1) {
    const fetch = () =>
      responds() ? Promise.resolve(encodeU64(NOW)) : Promise.reject(new QedError('unreachable', 'timeout'));
    return createClockSkewGuard({
      now: () => NOW + HOUR,
      peers: () => [{ nodeId: 'b', fetch }],
      peersRequired: () => peersRequired,
      lastTime: () => NOW,
      onWrong: () => undefined,
    });
  }

  it('is detected although the first samples fail', async () => {
    let requests = 0;
    expect(await codeOfPromise(guardWith(() => ++requests > 2).check(NOW + HOUR))).toBe('clock-wrong');
  });

  it('is detected although later samples fail', async () => {
    let requests = 0;
    expect(await codeOfPromise(guardWith(() => ++requests === 1).check(NOW + HOUR))).toBe('clock-wrong');
  });

  it('is not accepted unchecked, unless no peer is required', async () => {
    expect(await codeOfPromise(guardWith(() => false).check(NOW + HOUR))).toBe('no-leader');
    await guardWith(() => false, 0).check(NOW + HOUR);
  });
});
