import { readFileSync, writeFileSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { QedError } from '../../src/base/errors.ts';
import { parsePolicy } from '../../src/crypto/policy.ts';
import { formatVkey } from '../../src/crypto/vkey.ts';
import { createLogSigner } from '../../src/crypto/signer.ts';
import { keyOfSeed, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { scopeOptions } from './audit-flags.ts';
import {
  agentOptions,
  pubUrlsOption,
  qedUrlsOption,
  readKeep,
  readLogKey,
  readReceivers,
  runSeries,
  type AgentFlags,
} from './flags.ts';

const table = { ...agentOptions(8100), ...qedUrlsOption } as const;
type Flags = Parameters<Parameters<typeof runSeries<typeof table>>[2]>[0];
const head = signedLog([[new Uint8Array(32)]]).signedSnapshot(0);
const vkeys = [1, 2, 3].map((seed) => createLogSigner(`example.org/${seed}`, keyOfSeed(seed)).vkey);

it('follows successor logs and restarts at the latest one', () =>
  withTempDir(async (directory) => {
    const states = ['2026', '2027', '2028'].map((name) => join(directory, name));
    const files = states.map((state) => `${state}.json`);
    for (const state of states) await mkdir(state);
    const flagsOf = (at: number): object => ({
      qedUrls: `http://log-${at}:8800`,
      state: states[at],
      ...(at < 2 ? { 'successor-config': files[at + 1] } : {}),
    });
    for (const [at, file] of files.entries()) writeFileSync(file, JSON.stringify(flagsOf(at)));

    const alertsUrls = ['http://alerts/hook'];
    const first = { ...flagsOf(0), vkey: vkeys[0], 'api-key': 'secret', alertsUrls } as unknown as Flags;
    const runs: (readonly [string | undefined, unknown, string | undefined])[] = [];
    /** Every log except the last closes immediately. */
    const run = ({ vkey, qedUrls, 'api-key': key, succession }: Flags, next: AgentFlags | undefined) => {
      expect(succession).toEqual(vkey === vkeys[0] ? undefined : head);
      runs.push([vkey, qedUrls, key]);
      if (next) expect(next.alertsUrls).toEqual(alertsUrls);
      return Promise.resolve(next && { vkey: vkeys[vkeys.indexOf(vkey!) + 1]!, head, closedBy: [vkey!] });
    };
    await runSeries(table, first, run);
    const last = [vkeys[2], ['http://log-2:8800'], 'secret'];
    expect(runs).toEqual([
      [vkeys[0], 'http://log-0:8800', 'secret'],
      [vkeys[1], ['http://log-1:8800'], 'secret'],
      last,
    ]);
    expect(JSON.parse(readFileSync(join(states[0]!, 'followed.json'), 'utf8'))).toEqual({
      vkey: vkeys[1],
      head,
      closedBy: [vkeys[0]],
      checks: {},
    });

    runs.length = 0;
    await runSeries(table, first, run);
    expect(runs).toEqual([last]);

    const same = { ...first, 'successor-config': files[0] };
    await expect(runSeries(table, same, run)).rejects.toBeInstanceOf(QedError);
  }));

it('follows only the successor whose vkey the file names', () =>
  withTempDir(async (directory) => {
    const [expected, other] = [1, 2].map((seed) => createLogSigner('example.org/2', keyOfSeed(seed)).vkey);
    const config = join(directory, 'next.json');
    writeFileSync(config, JSON.stringify({ vkey: expected }));
    const first = { state: directory, 'successor-config': config } as unknown as Flags;
    const follow = (vkey?: string) =>
      runSeries(table, first, (_now, next) => Promise.resolve(next && { vkey: vkey!, head, closedBy: [] }));
    await expect(follow(other)).rejects.toMatchObject({ code: 'node-mismatch' });
    await follow(expected);
  }));

it.each(['vkey', 'policy'])(
  'proves the switch again if --%s names a key that did not close the log',
  (flag) =>
    withTempDir(async (directory) => {
      const [first, closing, current] = [1, 2, 3].map(
        (seed) => createLogSigner('example.org/1', keyOfSeed(seed)).vkey,
      );
      const [config, policy] = [join(directory, 'next.json'), join(directory, 'policy')];
      writeFileSync(config, '{}');
      const followed = { vkey: vkeys[1], head, closedBy: [closing, first], checks: {} };
      writeFileSync(join(directory, 'followed.json'), JSON.stringify(followed));
      async function isFollowed(vkey: string | undefined): Promise<boolean> {
        writeFileSync(policy, `log ${vkey}\nquorum none\n`);
        const trust = flag === 'vkey' ? { vkey } : { policy };
        const flags = { ...trust, state: directory, 'successor-config': config } as unknown as Flags;
        let watched: string | undefined;
        await runSeries(table, flags, (now) => {
          watched = now.vkey;
          return Promise.resolve(undefined);
        });
        return watched === followed.vkey;
      }
      expect([await isFollowed(first), await isFollowed(closing)]).toEqual([true, true]);
      expect(await isFollowed(current)).toBe(false);
    }),
);

describe('after a switch', () => {
  const checking = {
    ...table,
    ...scopeOptions,
    ...pubUrlsOption(''),
    sample: { type: 'boolean' },
    policy: { type: 'string' },
  } as const;

  /** Resolves with true if the agent ran on the old log. */
  async function watchesOld(state: string, more: object = {}): Promise<boolean> {
    const config = join(state, 'next.json');
    writeFileSync(config, '{}');
    const flags = { state, 'successor-config': config, ...more };
    let isWatched = false;
    await runSeries(checking, flags as never, (now, next) => {
      isWatched ||= now.state === state;
      return Promise.resolve(next && { vkey: vkeys[1]!, head, closedBy: [] });
    });
    return isWatched;
  }

  it.each([
    [{ sample: true }, {}],
    [{ 'public-only': true }, {}],
    [{ events: false }, {}],
    [{}, { predecessor: 'archive' }],
    [{}, { pubUrls: ['http://store'] }],
  ])('verifies the old log again if %j becomes %j', (before, after) =>
    withTempDir(async (state) => {
      await watchesOld(state, before);
      expect([await watchesOld(state, before), await watchesOld(state, after)]).toEqual([false, true]);
    }),
  );

  it('verifies the old log again if the policy file has changed', () =>
    withTempDir(async (state) => {
      const policy = join(state, 'policy');
      writeFileSync(policy, 'quorum none\n');
      await watchesOld(state, { policy });
      expect(await watchesOld(state, { policy })).toBe(false);
      writeFileSync(policy, '# changed\nquorum none\n');
      expect(await watchesOld(state, { policy })).toBe(true);
    }));

  it('verifies the old log again after another run on its state', () =>
    withTempDir(async (state) => {
      await watchesOld(state);
      await watchesOld(state, { 'successor-config': undefined });
      expect([await watchesOld(state), await watchesOld(state)]).toEqual([true, false]);
    }));
});

it.each(['', 'null', '{}', JSON.stringify({ vkey: vkeys[1] }), JSON.stringify({ head })])(
  'rejects a damaged record of the switch (%#)',
  (text) =>
    withTempDir(async (directory) => {
      const config = join(directory, 'next.json');
      writeFileSync(config, '{}');
      writeFileSync(join(directory, 'followed.json'), text);
      const flags = { state: directory, 'successor-config': config } as unknown as Flags;
      const running = runSeries(table, flags, () => Promise.resolve(undefined));
      await expect(running).rejects.toMatchObject({ code: 'store-corrupt' });
    }),
);

it('trusts only a log that the policy covers', () => {
  const [one, other] = [1, 2].map((seed) => createLogSigner('example.org/2', keyOfSeed(seed)).vkey);
  const keyOf = (vkey: string | undefined, ...logs: (string | undefined)[]) => {
    const key = readLogKey(vkey, parsePolicy(`${logs.map((log) => `log ${log}\n`).join('')}quorum none\n`));
    return key && formatVkey(key);
  };
  expect([keyOf(undefined), keyOf(undefined, one)]).toEqual([undefined, one]);
  expect([keyOf(one), keyOf(one, other, one)]).toEqual([one, one]);
  expect(() => keyOf(one, other)).toThrow('does not cover');
  expect(() => keyOf(undefined, one, other)).toThrow('--vkey');
});

it.each(['alertsUrls', 'qedUrls', 'join'])('rejects an empty %s for the successor', (name) =>
  withTempDir(async (directory) => {
    const config = join(directory, 'next.json');
    writeFileSync(config, JSON.stringify({ [name]: ['http://log', ' '] }));
    const flags = { 'successor-config': config } as unknown as Flags;
    await expect(runSeries(table, flags, () => Promise.resolve(undefined))).rejects.toThrow('is empty');
  }),
);

it.each([0, -1, 1.5, NaN])('rejects --keep %d', (keep) => {
  expect(() => readKeep({ keep } as Flags & { keep: number })).toThrow('--keep');
});

it('preserves the last slash of a webhook', () => {
  expect(readReceivers(['hook/x/,store:8888'])).toEqual(['http://hook/x/', 'http://store:8888']);
});
