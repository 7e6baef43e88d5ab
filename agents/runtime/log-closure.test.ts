// An agent switches to the successor once it has finished with the closed log.
import pino from 'pino';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { disksOf, openTestSeries, type TestSeries } from '../../testutils/fixtures/series.ts';
import { keyOfSeed, NATIVE, witness } from '../../testutils/fixtures/signed-log.ts';
import { openTestApi } from '../../testutils/fixtures/test-node.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { createLogSigner } from '../../src/crypto/signer.ts';
import { parsePolicy, thresholdPolicy, type Policy } from '../../src/crypto/policy.ts';
import { parseVkey } from '../../src/crypto/vkey.ts';
import { closedOf, waitForSuccessor, type ClosureOptions } from './log-closure.ts';
import { closeLog } from '../../src/features/closing/service.ts';

let series: TestSeries;
const lines: string[] = [];
const logger = pino({ level: 'info' }, { write: (line: string) => void lines.push(line) });
const stop = new AbortController();
let verified: SignedSnapshot | undefined;
let health: 'ready' | 'degraded' | 'tampering' = 'ready';

let isSettled = true;
const failing = new Set<string>();
beforeEach(() => failing.clear());

const follow = (
  next: ClosureOptions['next'],
  of = series,
  signal = stop.signal,
  policy?: Policy,
): ReturnType<typeof waitForSuccessor> => {
  const [{ vkey, url }] = of.logs as [(typeof of.logs)[0]];
  const agent = {
    trustResolver: { log: { verifier: parseVkey(vkey), vkey, how: 'given' } },
    source: { urls: [url], apiKey: undefined },
    transport: of.transport,
    primitives: NATIVE,
    logger,
    health: () => health,
    conditions: {
      isFailing: () => failing.size > 0,
      set: (kind: string, subject: string, failure?: object) =>
        failing[failure ? 'add' : 'delete'](`${kind} ${subject}`),
    },
  } as unknown as ClosureOptions['agent'];
  return waitForSuccessor({
    agent,
    head: () => verified,
    isSettled: () => isSettled,
    next,
    policy,
    signal,
    everyMs: 5,
  });
};
const says = (text: string): Promise<void> => until(text, () => lines.some((line) => line.includes(text)));

beforeAll(async () => {
  series = await openTestSeries();
  await series.logs[0]!.add('one');
});
afterAll(() => series.close());

it('follows only the closure that it has verified', async () => {
  const own = await openTestSeries();
  const [old] = own.logs;
  await old!.add('one');
  await own.rollOver();
  verified = old!.node.reader.latest().signedSnapshot;
  // One node has closed another history, and names another log.
  const liar = await openTestApi({ disks: disksOf('example.org/1', 101) });
  await closeLog(liar.node, createLogSigner('example.org/2', keyOfSeed(9)).verifier);
  own.hosts.set('log1.example.org', injectTransport(liar.app));
  const following = follow({ urls: ['http://log2.example.org'] }, own);
  await says('Cannot continue yet: the log grew after it was closed at version 0');
  expect([...failing]).toEqual(['inconsistent successor']);
  own.hosts.set('log1.example.org', injectTransport(old!.app));
  await expect(following).resolves.toMatchObject({ vkey: own.logs[1]!.vkey });
  expect(failing.size).toBe(0);
  await liar.close();
  await own.close();
});

it('follows a successor that is closed too, and reports one that is unreachable', async () => {
  const own = await openTestSeries();
  const [old, next] = [own.logs[0]!, await own.rollOver()];
  const last = await own.rollOver();
  verified = old.node.reader.latest().signedSnapshot;
  const urls = [last.url];
  const following = follow({ urls }, own);
  await until('the failed check', () => failing.has('outage successor'));
  urls[0] = next.url;
  await expect(following).resolves.toMatchObject({ vkey: next.vkey });
  expect(failing.size).toBe(0);
  await own.close();
});

it('applies to each log its own policy, whichever logs the policies name', async () => {
  const own = await openTestSeries();
  const [old, next] = [own.logs[0]!, await own.rollOver()];
  verified = old.node.reader.latest().signedSnapshot;
  const urls = [next.url];
  const namesBoth = parsePolicy(`log ${old.vkey}\nlog ${next.vkey}\nquorum none\n`);
  const ended = new AbortController();
  lines.length = 0;
  const refused = follow(
    { urls, policy: namesBoth },
    own,
    ended.signal,
    thresholdPolicy([witness(7).verifier], 1),
  );
  await until('the decision', () => lines.length > 0);
  ended.abort();
  await expect(refused).resolves.toBeUndefined();
  expect(lines[0]).toContain('cosign');
  expect([...failing]).toEqual(['outage successor']);
  failing.clear();
  const namesOld = parsePolicy(`log ${old.vkey}\nquorum none\n`);
  await expect(follow({ urls }, own, stop.signal, namesOld)).resolves.toMatchObject({ vkey: next.vkey });
  await own.close();
});

it('follows the successor once the log is verified and no alert is open', async () => {
  const [old] = series.logs;
  const following = follow({ urls: ['http://log2.example.org'] });
  const stays = follow(undefined);
  verified = old!.node.reader.latest().signedSnapshot;
  expect(closedOf(verified)).toBeNull();
  const next = await series.rollOver();
  health = 'tampering';
  verified = old!.node.reader.latest().signedSnapshot;
  expect(closedOf(verified)).toMatchObject({ size: 2 });
  await says('Review and acknowledge the evidence');
  health = 'degraded';
  await says('once its open alerts are resolved');
  isSettled = false;
  health = 'ready';
  await says('once every signed state is read and verified');
  isSettled = true;
  await expect(following).resolves.toMatchObject({ vkey: next.vkey });
  await says('start the agent with --successor-config');
  stop.abort();
  await expect(stays).resolves.toBeUndefined();
});
