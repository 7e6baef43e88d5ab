// A gateway whose configured vkey changes while it follows a series of logs.
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { disksOf, openTestSeries, type TestSeries } from '../../testutils/fixtures/series.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { type Transport } from '../client/transport.ts';
import { parsePolicy, type Policy } from '../crypto/policy.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { memoryKeys, openTestApi } from '../../testutils/fixtures/test-node.ts';
import { createLogSigner } from '../crypto/signer.ts';
import { closingProof, initSuccessor } from '../features/closing/service.ts';
import { rotateKey } from '../features/rotation/service.ts';
import { openEnd } from '../protocol/proofs/succession.ts';
import { createGateway } from './gateway.ts';

/** Starts the gateway, delivers one event, and stops it. */
type Deliver = (trust: string, policies?: readonly Policy[]) => Promise<void>;

function inSecondLog(work: (series: TestSeries, deliver: Deliver) => Promise<void>): Promise<void> {
  return withTempDir(async (spool) => {
    const series = await openTestSeries();
    const { logs, transport } = series;
    const deliver: Deliver = async (trust, policies) => {
      const to = logs.map(({ url }) => url);
      const gateway = await createGateway({ to, trust, spool, transport, follow: true, policies });
      try {
        await gateway.add('paid');
        await until('it is delivered', () => gateway.status().waiting === 0, 20_000);
        expect(gateway.status().lostAt).toBeNull();
      } finally {
        await gateway.close();
      }
    };
    try {
      await deliver(logs[0]!.vkey);
      await series.rollOver();
      await deliver(logs[0]!.vkey);
      await work(series, deliver);
    } finally {
      await series.close();
    }
  });
}

it('follows again after its vkey was updated to that of the second log', () =>
  inSecondLog(async ({ logs, rollOver }, deliver) => {
    const third = await rollOver();
    const before = third.node.reader.version!;
    for (const index of [1, 0, 2]) await deliver(logs[index]!.vkey);
    // The claim and three events.
    expect(third.node.reader.version).toBe(before + 4);
  }));

it('does not return to a closed log under another key', () =>
  inSecondLog(async ({ logs }, deliver) => {
    const { vkey } = disksOf('example.org/1', 7).identity.signer;
    expect(await codeOfPromise(deliver(vkey))).toBe('node-mismatch');
    await deliver(logs[0]!.vkey);
  }));

it('selects the policy of a successor by its log line', () =>
  inSecondLog(({ logs }, deliver) =>
    deliver(
      logs[0]!.vkey,
      logs.map(({ vkey }) => parsePolicy(`log ${vkey}\nquorum none\n`)),
    ),
  ));

it('does not deliver to a key that the successor retired before the switch', () =>
  withTempDir(async (spool) => {
    const series = await openTestSeries();
    const { node: old, vkey: trust } = series.logs[0]!;
    const thief = await series.rollOver();
    const [origin, keys] = ['example.org/2', [keyOfSeed(102)]];
    const disks = disksOf(origin, 102);
    const identity = { ...disks.identity, signer: memoryKeys(keys, origin) };
    const real = await openTestApi({ disks: { ...disks, identity }, storeEvents: true });
    const { size, root } = openEnd(closingProof(old), old.identity.signer.verifier);
    const config = { view: old.reader.view, time: Date.now(), isClosed: true };
    await initSuccessor(real.node, { origin: old.identity.origin, size, root }, config);
    keys.push(keyOfSeed(7));
    await rotateKey(real.node, { vkey: createLogSigner(origin, keyOfSeed(7)).vkey, until: 0 });
    let sent = 0;
    let isSwitched = false;
    series.hosts.set('log2.example.org', (method, url, ...rest) => {
      isSwitched ||= url.includes('/gateways');
      if (url.includes('/events/bulk') || url.includes('/receipt')) sent += 1;
      return injectTransport((isSwitched ? thief : real).app)(method, url, ...rest);
    });
    const to = series.logs.map(({ url }) => url);
    const gateway = await createGateway({ to, trust, spool, transport: series.transport, follow: true });
    try {
      await gateway.add('paid');
      await until('a retry or a delivery', () => sent > 1 || gateway.status().waiting === 0, 20_000);
      expect(gateway.status().waiting).toBe(1);
    } finally {
      await gateway.close();
      await Promise.all([real.close(), series.close()]);
    }
  }));

it.each([false, true])(
  'returns from the successor of a stolen key, and reports a loss (in the fork: %s)',
  (isInFork) =>
    withTempDir(async (spool) => {
      const [fork, real] = [await openTestSeries(), await openTestSeries()];
      // The real log has a new key.
      const log = await openTestApi({ disks: disksOf('example.org/1', 7), storeEvents: true });
      real.hosts.set('log1.example.org', injectTransport(log.app));
      let isBlocked = false;
      let wasBlocked = false;
      async function deliver(series: TestSeries, trust: string, forgetRotations = false) {
        const to = series.logs.map(({ url }) => url);
        const transport: Transport = (method, url, ...rest) => {
          if (!isBlocked || !url.includes('log2.example.org/events'))
            return series.transport(method, url, ...rest);
          wasBlocked = true;
          return Promise.reject(new Error('dropped'));
        };
        const gateway = await createGateway({ to, trust, spool, transport, follow: true, forgetRotations });
        try {
          await gateway.add('paid');
          await until('it is sent', () => (isBlocked ? wasBlocked : gateway.status().waiting === 0), 20_000);
          return gateway.status();
        } finally {
          await gateway.close();
        }
      }
      try {
        const [stolen, current] = [fork.logs[0]!.vkey, log.node.identity.signer.vkey];
        if (isInFork) await deliver(fork, stolen);
        await fork.rollOver();
        isBlocked = isInFork;
        await deliver(fork, stolen);
        isBlocked = false;
        expect(await codeOfPromise(deliver(fork, stolen, true))).toBe('node-mismatch');
        expect((await deliver(real, current, true)).lostAt).not.toBeNull();
        await deliver(real, current);
        // The claim, two events, and the one that was blocked.
        expect(log.node.reader.version).toBe(isInFork ? 3 : 2);
      } finally {
        await Promise.all([fork.close(), real.close(), log.close()]);
      }
    }),
);

it('does not follow the closing of a fork after it has verified the real one', () =>
  withTempDir(async (spool) => {
    const [real, fork] = [await openTestSeries(), await openTestSeries()];
    await fork.logs[0]!.add('another history');
    await Promise.all([real.rollOver(), fork.rollOver()]);
    real.hosts.delete('log2.example.org');
    try {
      for (const series of [real, fork]) {
        let hasTriedNext = false;
        const gateway = await createGateway({
          to: series.logs.map(({ url }) => url),
          trust: real.logs[0]!.vkey,
          spool,
          follow: true,
          transport(method, url, ...rest) {
            hasTriedNext ||= url.includes('log2.example.org/proofs');
            return series.transport(method, url, ...rest);
          },
        });
        try {
          if (series === real) await gateway.add('paid');
          // The successor of the real log is down, so its event stays in the spool.
          const isRejected = () => gateway.status().trouble?.includes('after it was closed') === true;
          const isSettled = () =>
            series === real ? hasTriedNext : isRejected() || gateway.status().waiting === 0;
          await until('a failure or a delivery', isSettled, 20_000);
          expect(gateway.status().waiting).toBe(1);
        } finally {
          await gateway.close();
        }
        const mistaken = { to: [real.logs[1]!.url], trust: real.logs[1]!.vkey, spool };
        await expect(createGateway(mistaken)).rejects.toMatchObject({ code: 'node-mismatch' });
      }
    } finally {
      await Promise.all([real.close(), fork.close()]);
    }
  }));
