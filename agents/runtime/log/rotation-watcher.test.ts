import pino from 'pino';
import { rotationsJson } from '../../../src/protocol/system-events/rotation.ts';
import { type Transport } from '../../../src/client/transport.ts';
import { encodeUtf8 } from '../../../src/crypto/encoding.ts';
import { signRotation } from '../../../src/crypto/signer.ts';
import { openMemoryStore } from '../../../src/storage/memory.ts';
import { jsonResponse, logTransport } from '../../../testutils/fakes/log-transport.ts';
import { keyOfSeed, NATIVE } from '../../../testutils/fixtures/signed-log.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { ROTATION_MS, watchConditions } from '../alerts/conditions.ts';
import { openTrustResolver } from './resolve-trust.ts';
import { watchRotations } from './rotation-watcher.ts';
import { createSnapshotSource } from './snapshot-source.ts';

it.each([
  ['retries and reports a rotation of the trusted key', 1, ['outage rotation']],
  ['ignores a rotation of another key', 3, []],
])('%s while only the old key signs', async (_name, seed, expected) => {
  const log = logTransport();
  log.log('event');
  const event = encodeUtf8(signRotation(log.trust.log.name, keyOfSeed(seed), keyOfSeed(2), 0));
  let list = [{ version: 1, event }];
  let [polls, time] = [0, 0];
  const transport: Transport = (method, url, ...rest) => {
    if (!url.endsWith('/rotations')) return log.transport(method, url, ...rest);
    polls += 1;
    return Promise.resolve(jsonResponse(200, rotationsJson(list)));
  };
  const alerts = new Set<string>();
  const stop = watchRotations({
    trustResolver: await openTrustResolver({
      store: openMemoryStore(),
      given: log.trust.log,
      onLearned: () => undefined,
    }),
    source: createSnapshotSource({ urls: ['http://log'], transport, now: Date.now, jitter: () => 0 }),
    transport,
    primitives: NATIVE,
    logger: pino({ level: 'silent' }),
    conditions: watchConditions({
      raise: ({ kind, subject }) => void alerts.add(`${kind} ${subject}`),
      clear: () => undefined,
      now: () => time,
    }),
    everyMs: 1,
  });
  try {
    await until('three polls', () => polls > 3);
    expect([log.requests.length >= 3, alerts.size]).toEqual([expected.length > 0, 0]);
    // Withdrawing the rotation must not end the grace period.
    [list, polls, time] = [[], 0, ROTATION_MS];
    await until('more polls', () => polls > 2);
    expect([...alerts]).toEqual(expected);
  } finally {
    await stop();
  }
});

it('asks another node for a rotation that a partitioned node lacks', async () => {
  const log = logTransport();
  log.log('event');
  const event = encodeUtf8(signRotation(log.trust.log.name, keyOfSeed(1), keyOfSeed(2), 0));
  let isProofRequested = false;
  const transport: Transport = (method, url, ...rest) => {
    const isCurrent = url.startsWith('http://current');
    if (url.endsWith('/rotations'))
      return Promise.resolve(jsonResponse(200, rotationsJson(isCurrent ? [{ version: 1, event }] : [])));
    isProofRequested ||= isCurrent;
    return log.transport(method, url.replace(/stale|current/, 'log'), ...rest);
  };
  const urls = ['http://stale', 'http://current'];
  const stop = watchRotations({
    trustResolver: await openTrustResolver({
      store: openMemoryStore(),
      given: log.trust.log,
      onLearned: () => undefined,
    }),
    source: createSnapshotSource({ urls, transport, now: Date.now, jitter: () => 0 }),
    transport,
    primitives: NATIVE,
    logger: pino({ level: 'silent' }),
    conditions: { set: () => undefined },
    everyMs: 1,
  });
  await until('a request for the proof', () => isProofRequested).finally(stop);
  expect(isProofRequested).toBe(true);
});
