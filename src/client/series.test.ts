// Tests queries over a series of three logs.
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import {
  disksOf,
  openTestSeries,
  type SeriesMember,
  type TestSeries,
} from '../../testutils/fixtures/series.ts';
import { keyOfSeed, NATIVE, witness } from '../../testutils/fixtures/signed-log.ts';
import { openTestApi } from '../../testutils/fixtures/test-node.ts';
import { verifyEvidence } from '../protocol/evidence/verify.ts';
import { type Evidence } from '../protocol/evidence/evidence.ts';
import { encodeHex, encodeUtf8 } from '../crypto/encoding.ts';
import { nativeHash } from '../crypto/hash-node.ts';
import { parsePolicy, thresholdPolicy, type Policy } from '../crypto/policy.ts';
import { createCosigner, createLogSigner, signSuccession } from '../crypto/signer.ts';
import { formatBoundCredential } from './bound-credential.ts';
import { createClient } from './client.ts';
import { formatSignedSnapshot } from '../protocol/proofs/proof.ts';
import { formatVkey } from '../crypto/vkey.ts';
import { openSeries, type SeriesLog, type SeriesOptions } from './series.ts';
import { type Transport } from './transport.ts';
import { rotateKey } from '../features/rotation/service.ts';
import { closeLog, closingProof } from '../features/closing/service.ts';
import { rulesEvent } from '../protocol/system-events/label-rules.ts';
import { tenantSecretEvent } from '../protocol/system-events/tenant-secret.ts';
import { tenantFromSecret } from '../protocol/tenant.ts';
import { encodePredecessor } from '../protocol/system-events/closing.ts';

let series: TestSeries;
/** The first log's response from before its last event. */
let early: Uint8Array;
const alice = 'user:alice';

beforeAll(async () => {
  series = await openTestSeries();
  await series.logs[0]!.add('in the first', alice);
  await series.logs[0]!.add('in two of them');
  const query = { eventDigest: encodeHex(nativeHash.digest(encodeUtf8('late in the first'))) };
  const { rawPayload } = await series.logs[0]!.app.inject({
    method: 'POST',
    url: '/proofs/membership',
    payload: query,
  });
  early = new Uint8Array(rawPayload);
  await series.logs[0]!.add('late in the first');
  await rotate(series.logs[0]!, Date.now() + 1e9);
  const second = await series.rollOver();
  await second.add('in the second', alice);
  await second.add('in two of them');
  await rotate(second, 0);
  const third = await series.rollOver();
  await third.add('in the third', alice);
});
afterAll(() => series.close());

/** Each log rotates its key before closing, so its final key differs from its announced one. */
async function rotate({ node }: SeriesMember, until: number): Promise<void> {
  await rotateKey(node, { until });
  await expect(rotateKey(node, { until })).resolves.toMatchObject({ kind: 'rotated' });
}

const open = (more: Partial<SeriesOptions> = {}) =>
  openSeries({
    endpoints: series.logs.map(({ url }) => url),
    trust: series.logs[0]!.vkey,
    transport: series.transport,
    primitives: NATIVE,
    discover: false,
    deadlineMs: 1_000,
    ...more,
  });

/** A transport that overrides the responses of one host. */
function tampering(
  host: string,
  tamper: (path: string, truth: Transport) => Transport | undefined,
): Transport {
  const truth = series.transport;
  return (method, url, headers, body, signal) => {
    const { host: requested, pathname } = new URL(url);
    const tampered = requested === host ? tamper(pathname, truth) : undefined;
    return (tampered ?? truth)(method, url, headers, body, signal);
  };
}
const response =
  (bytes: Uint8Array, type = 'application/json'): Transport =>
  () =>
    Promise.resolve({ status: 200, headers: { 'content-type': type }, bytes });
const notFound: Transport = () => Promise.resolve({ status: 404, headers: {}, bytes: new Uint8Array() });

describe('a series of logs', () => {
  it('is followed from its first log', async () => {
    const logs = await open().logs();
    expect(logs.map(({ origin }) => origin)).toEqual(['example.org/1', 'example.org/2', 'example.org/3']);
    expect(logs.map(({ end }) => end?.size)).toEqual([5, 5, undefined]);
  });

  it.each([
    ['in the first', 'example.org/1', 0],
    ['in two of them', 'example.org/1', 1],
    ['in the second', 'example.org/2', 1],
    ['in the third', 'example.org/3', 1],
  ])('finds the first occurrence of "%s"', async (event, origin, version) => {
    const found = await open().membership({ event });
    expect(found).toMatchObject({ exists: true, log: { origin }, membership: { version }, unavailable: [] });
  });

  it('proves that an event is in none of them', async () => {
    const found = await open().membership({ event: 'never logged' });
    expect(found).toMatchObject({ exists: false, lost: [] });
  });

  it('returns all events with a label, newest first', async () => {
    const found = [];
    for await (const { origin, version } of open().find('user:alice')) found.push(`${origin} ${version}`);
    expect(found).toEqual(['example.org/3 1', 'example.org/2 1', 'example.org/1 0']);
    const newest = [];
    for await (const { origin } of open().find('user:alice', { limit: 2 })) newest.push(origin);
    expect(newest).toEqual(['example.org/3', 'example.org/2']);
  });

  it('ends a follow stream at the end of a closed log', async () => {
    const [{ client }] = (await open().logs()) as [SeriesLog];
    const versions = [];
    for await (const { version } of client.follow({ from: 0 })) versions.push(version);
    expect(versions).toEqual([0, 1, 2, 3, 4]);
  });

  it('continues to the successor when its last log is closed', async () => {
    const own = await openTestSeries();
    const { transport, logs } = own;
    const endpoints = ['http://log1.example.org', 'http://log2.example.org'];
    const series = openSeries({ endpoints, trust: logs[0]!.vkey, transport, discover: false });
    await logs[0]!.add('one');
    await expect(series.membership({ event: 'two' })).resolves.toMatchObject({ exists: false });
    await (await own.rollOver()).add('two');
    await expect(series.membership({ event: 'two' })).resolves.toMatchObject({
      log: { origin: 'example.org/2' },
    });
    await own.close();
  });

  it('resolves a log with findByName, without sending the API key', async () => {
    const by = { apiKey: 'secret', endpoints: series.logs.slice(0, 2).map(({ url }) => url) };
    await expect(open(by).logs()).rejects.toMatchObject({ code: 'unreachable' });
    const third = series.hosts.get('log3.example.org')!;
    series.hosts.set('example.org', (method, url, ...rest) =>
      third(method, url.replace('/3/', '/'), ...rest),
    );
    series.requests.length = 0;
    expect(await open({ ...by, findByName: true }).logs()).toHaveLength(3);
    const hosts = series.requests.filter(({ hasKey }) => hasKey).map(({ host }) => host);
    expect(new Set(hosts)).toEqual(new Set(['log1.example.org', 'log2.example.org']));

    // The tenant of a bound credential applies even where its secret is not sent.
    const apiKey = formatBoundCredential('secret', { name: 'acme', key: new Uint8Array(16) });
    const bound = open({ ...by, apiKey, findByName: true });
    expect((await bound.logs()).map(({ client }) => client.tenant)).toEqual(['acme', 'acme', 'acme']);
    series.hosts.delete('example.org');
  });

  it('does not prove absence or completeness in a successor with a given tenant key', async () => {
    const own = await openTestSeries(100, 'secret');
    const { transport } = own;
    const [{ url, node, vkey: trust }] = own.logs as [SeriesMember];
    const secret = { secret: new Uint8Array(32).fill(1), salt: new Uint8Array(16) };
    await node.writer.addSystemEvent(tenantSecretEvent, secret, '');
    const next = await own.rollOver();
    const by = { endpoints: [url, next.url], trust, transport, apiKey: 'secret' };
    const tenant = { name: 'acme', key: tenantFromSecret(nativeHash, secret.secret, 'acme').key };
    const unproven = { code: 'tenant-unproven' };
    for (const given of [{ tenant }, { apiKey: formatBoundCredential('secret', tenant) }]) {
      await expect(open({ ...by, ...given }).membership({ event: 'one' })).rejects.toMatchObject(unproven);
      await expect(
        open({ ...by, ...given })
          .find(alice)
          .next(),
      ).rejects.toMatchObject(unproven);
    }
    for (const given of [{ tenant: 'acme' }, { tenant, trust: next.vkey }])
      expect(await open({ ...by, ...given }).membership({ event: 'two' })).toMatchObject({ exists: false });
    await own.close();
  });
});

describe('an unreachable log', () => {
  const without = (host: string): Transport => tampering(host, () => () => Promise.reject(new Error('gone')));

  it('never results in "not logged"', async () => {
    const series = open({ transport: without('log3.example.org') });
    await expect(series.membership({ event: 'never logged' })).rejects.toMatchObject({
      code: 'unreachable',
      message: expect.stringContaining('cannot query example.org/3') as string,
    });
    await expect(series.logs()).rejects.toMatchObject({ code: 'unreachable' });
  });

  it('does not hide events in other logs', async () => {
    const series = open({ transport: without('log3.example.org') });
    await expect(series.membership({ event: 'in the second' })).resolves.toMatchObject({ exists: true });
  });

  it('is reported when a later log has the event', async () => {
    const archive = tampering('log1.example.org', (path) =>
      path.startsWith('/proofs') ? notFound : undefined,
    );
    const series = open({ transport: archive });
    const found = await series.membership({ event: 'in the third' });
    expect(found).toMatchObject({ log: { origin: 'example.org/3' }, unavailable: ['example.org/1'] });
    await expect(series.membership({ event: 'never logged' })).rejects.toMatchObject({
      code: 'unreachable',
      hint: expect.stringContaining('qed archive restore') as string,
    });
  });
});

describe('with a policy for each log', () => {
  const rule = (vkey: string): Policy => parsePolicy(`log ${vkey}\nquorum none\n`);

  it('does not ignore one of two policies for a log', async () => {
    for (const policy of [rule(series.logs[0]!.vkey), parsePolicy('quorum none\n')]) {
      const policies = [policy, { ...policy, quorum: thresholdPolicy([witness(7).verifier], 1).quorum }];
      await expect(open({ policies }).logs()).rejects.toThrow('several witness policies');
    }
  });

  it('follows the logs that have one', async () => {
    const policies = series.logs.map(({ vkey }) => rule(vkey));
    expect(await open({ policies }).logs()).toHaveLength(3);
    await expect(open({ policies: policies.slice(0, 2) }).logs()).rejects.toMatchObject({
      message: expect.stringContaining('no witness policy applies to example.org/3') as string,
    });
  });

  it('rejects a final state that the quorum has not cosigned', async () => {
    const { vkey } = createCosigner('example.net/witness', keyOfSeed(50));
    const text = `log ${series.logs[0]!.vkey}\nwitness one ${vkey}\nquorum one\n`;
    await expect(open({ policies: [parsePolicy(text)] }).logs()).rejects.toMatchObject({
      code: 'cosignatures-missing',
    });
  });
});

describe('a query by field', () => {
  /** Each log sets the pointer of the rule, if any, and then gets an event unless it is idle. */
  async function findIn(...steps: readonly { pointer?: string; isIdle?: boolean }[]): Promise<number> {
    const { logs, transport, rollOver, close } = await openTestSeries(20);
    try {
      for (const [i, { pointer, isIdle }] of steps.entries()) {
        const { node, add } = i === 0 ? logs[0]! : await rollOver();
        if (pointer !== undefined) {
          const rules = [{ name: 'user', type: 'value', pointer }] as const;
          const value = { rules, tenant: null, salt: new Uint8Array(16).fill(i + 1) };
          await node.writer.addSystemEvent(rulesEvent, value, '');
        }
        if (isIdle !== true) await add('event', alice);
      }
      const endpoints = logs.map(({ url }) => url);
      const found = [];
      for await (const event of open({ endpoints, trust: logs[0]!.vkey, transport }).find(alice))
        found.push(event);
      return found.length;
    } finally {
      await close();
    }
  }

  it.each([
    [{}, { pointer: '/user' }],
    [{}, { pointer: '/user', isIdle: true }],
    [{ pointer: '/name' }, { pointer: '/user' }],
  ])('is incomplete if the rule changes from %j to %j', async (first, second) => {
    await expect(findIn(first, second)).rejects.toThrow('rule "user" is absent or different in some logs');
  });

  it('is complete if all events had the same rule', async () => {
    expect(await findIn({ isIdle: true }, { pointer: '/user' }, {})).toBe(2);
    expect(await findIn({ pointer: '/user' }, { pointer: '/name', isIdle: true })).toBe(1);
  });
});

describe('a malicious server', () => {
  it('cannot redirect to another log', async () => {
    const outsider = await openTestSeries(7);
    await outsider.rollOver();
    const [first, second] = outsider.logs;
    const forged = encodeUtf8(JSON.stringify(closingProof(first!.node)));
    // The final state of another log is rejected immediately.
    const otherEnd = tampering('log1.example.org', (path) =>
      path === '/successor' ? response(forged) : undefined,
    );
    await expect(open({ transport: otherEnd }).logs()).rejects.toMatchObject({ code: 'note-unsigned' });
    // So is a substituted successor.
    const otherNext = tampering('log2.example.org', (path) =>
      path === '/info' ? undefined : injectTransport(second!.app),
    );
    await expect(open({ transport: otherNext }).logs()).rejects.toMatchObject({ kind: 'verification' });
    await outsider.close();
  });

  it('cannot pass a client event off as the predecessor event', async () => {
    const end = (await open().logs())[0]!.end!;
    const impostor = await openTestApi({ disks: disksOf('example.org/2', 102) });
    const event = encodePredecessor({ ...end, origin: 'example.org/1' });
    await impostor.node.writer.add({ key: undefined, eventDigests: nativeHash.digest(event) });
    const transport = tampering('log2.example.org', () => injectTransport(impostor.app));
    await expect(open({ transport }).logs()).rejects.toThrow('does not start from the final state');
    await impostor.close();
  });

  it('cannot hide the last events with an old snapshot', async () => {
    const transport = tampering('log1.example.org', (path) =>
      path === '/proofs/membership' ? response(early) : undefined,
    );
    await expect(open({ transport }).membership({ event: 'late in the first' })).rejects.toMatchObject({
      code: 'head-rollback',
    });
  });

  it.each(['closed', 'lost'])('cannot serve queries from a fork of a %s log', async (how) => {
    const code = 'consistency-mismatch';
    const [own, fork] = [await openTestSeries(), await openTestSeries()];
    await own.logs[0]!.add('real');
    const { verifier: successor } = (await own.rollOver()).node.identity.signer;
    for (const event of ['other', 'forged']) await fork.logs[0]!.add(event, alice);
    const options = {
      endpoints: own.logs.map(({ url }) => url),
      transport: own.transport,
      acceptLoss: [formatVkey(successor)],
    };
    const last = { ...(await open(options).logs())[0]!.end!, origin: 'example.org/1' };
    const note = signSuccession(keyOfSeed(101), { successor, last });
    const truth = own.hosts.get('log1.example.org')!;
    own.hosts.set('log1.example.org', (method, url, ...rest) => {
      const isNote = how === 'lost' && url.endsWith('/successor');
      const source = url.includes('/proofs/') ? fork.transport : truth;
      return (isNote ? response(encodeUtf8(JSON.stringify({ note }))) : source)(method, url, ...rest);
    });
    for (const event of ['real', 'forged'])
      await expect(open(options).membership({ event })).rejects.toMatchObject({ code });
    await expect(open(options).find(alice).next()).rejects.toMatchObject({ code });
    const [first] = await open(options).logs();
    await expect(first!.client.membership('forged')).rejects.toMatchObject({ code });
    await Promise.all([own.close(), fork.close()]);
  });

  it('cannot change the stored head from a minority of endpoints, or hide a conflict there', async () => {
    const [own, fork] = [await openTestSeries(), await openTestSeries()];
    await own.logs[0]!.add('real');
    const { verifier: successor } = (await own.rollOver()).node.identity.signer;
    for (const event of ['a', 'longer', 'fork']) await fork.logs[0]!.add(event);
    const urls = own.logs.map(({ url }) => url);
    const [closed] = await open({ endpoints: urls, transport: own.transport }).logs();
    const note = signSuccession(keyOfSeed(101), {
      successor,
      last: { ...closed!.end!, origin: 'example.org/1' },
    });
    const truth = own.hosts.get('log1.example.org')!;
    const withNote: Transport = (method, url, ...rest) =>
      (url.endsWith('/successor') ? response(encodeUtf8(JSON.stringify({ note }))) : truth)(
        method,
        url,
        ...rest,
      );
    own.hosts.set('log1.example.org', withNote).set('second.example.org', withNote);
    own.hosts.set('liar.example.org', fork.hosts.get('log1.example.org')!);
    let stored: unknown;
    const store = {
      load: () => Promise.resolve(stored),
      save: (head: unknown) => Promise.resolve(void (stored = head)),
    };
    const logs = () =>
      open({
        endpoints: [...urls, 'http://second.example.org', 'http://liar.example.org'],
        transport: own.transport,
        readFrom: 'stay',
        acceptLoss: [formatVkey(successor)],
        headStoreOf: (vkey) => (vkey === closed!.vkey ? store : undefined),
      }).logs();
    await logs();
    expect(stored).toBeUndefined();
    stored = await createClient({ endpoints: [urls[0]!], transport: truth, trust: closed!.vkey })
      .snapshot(0)
      .then(formatSignedSnapshot);
    await expect(logs()).rejects.toMatchObject({ code: 'consistency-mismatch' });
    await Promise.all([own.close(), fork.close()]);
  });

  it('cannot end a log before the state that proved its predecessor', async () => {
    const own = await openTestSeries();
    const second = await own.rollOver();
    const { verifier: successor } = (await own.rollOver()).node.identity.signer;
    const endpoints = own.logs.map(({ url }) => url);
    const options = { endpoints, transport: own.transport, acceptLoss: [formatVkey(successor)] };
    const last = { ...(await open(options).logs())[1]!.end!, origin: 'example.org/2' };
    // A longer history of the second log, with the real note.
    const fork = await openTestSeries();
    const longer = await fork.rollOver();
    for (let i = 0; i <= last.size; i++) await longer.add(`forged ${i}`);
    const note = encodeUtf8(JSON.stringify({ note: signSuccession(keyOfSeed(102), { successor, last }) }));
    own.hosts.set('log1.example.org', fork.transport);
    own.hosts.set(new URL(second.url).host, (method, url, ...rest) =>
      (url.endsWith('/successor') ? response(note) : fork.transport)(method, url, ...rest),
    );
    await expect(open(options).logs()).rejects.toMatchObject({ code: 'head-rollback' });
    await Promise.all([own.close(), fork.close()]);
  });

  it("cannot serve a fork with a successor's retired key if the caller names the current one", async () => {
    const [real, fork] = [await openTestSeries(), await openTestSeries()];
    const second = await real.rollOver();
    await rotate(second, 0);
    await (await fork.rollOver()).add('forged');
    const current = second.node.identity.signer.vkey;
    const policies = [real.logs[0]!.vkey, current].map((vkey) => parsePolicy(`log ${vkey}\nquorum none\n`));
    const endpoints = real.logs.map(({ url }) => url);
    for (const [named, code] of [
      [{ acceptLoss: [current] }, 'note-unsigned'],
      [{ policies }, 'unreachable'],
    ] as const) {
      const query = ({ transport }: TestSeries) =>
        open({ endpoints, transport, ...named }).membership({ event: 'forged' });
      expect(await query(real)).toMatchObject({ exists: false });
      await expect(query(fork)).rejects.toMatchObject({ code });
    }
    await Promise.all([real.close(), fork.close()]);
  });

  it('is verified under a policy that names an earlier key of the trusted key file', async () => {
    const own = await openTestSeries();
    const [log] = own.logs;
    await log!.add('one');
    await rotate(log!, 0);
    const policies = [parsePolicy(`log ${log!.vkey}\nquorum none\n`)];
    const trust = { ...log!.node.identity.signer.verifier };
    const opened = open({ endpoints: [log!.url], transport: own.transport, trust, policies });
    expect(await opened.membership({ event: 'one' })).toMatchObject({ exists: true });
    await own.close();
  });

  it('cannot end the series before a successor that the caller names', async () => {
    const acceptLoss = [formatVkey(createLogSigner('example.org/hidden', keyOfSeed(9)).verifier)];
    for (const event of ['never', 'in the first'])
      await expect(open({ acceptLoss }).membership({ event })).rejects.toThrow('before example.org/hidden');
    expect(() => open({ acceptLoss: [series.logs[0]!.vkey] })).toThrow('names the first log');
  });

  it('cannot hide the successor with a 404 response', async () => {
    const transport = tampering('log2.example.org', (path) => (path === '/successor' ? notFound : undefined));
    const error = { code: 'busy' };
    await expect(open({ transport }).logs()).rejects.toMatchObject(error);
    await expect(open({ transport }).membership({ event: 'in the third' })).rejects.toMatchObject(error);
    await expect(open({ transport }).find('user:alice').next()).rejects.toMatchObject(error);
  });

  it('cannot combine an open snapshot with a proof from the closed log', async () => {
    const { rawPayload } = await series.logs[0]!.app.inject('/snapshots/0');
    const responses = new Map([
      ['/successor', notFound],
      ['/snapshots/latest', response(rawPayload)],
    ]);
    const transport = tampering('log1.example.org', (path) => responses.get(path));
    const error = { code: 'busy' };
    await expect(open({ transport }).membership({ event: 'in the third' })).rejects.toMatchObject(error);
    await expect(open({ transport }).find('user:bob').next()).rejects.toMatchObject(error);
  });

  it('yields evidence if its endpoints name two successors', async () => {
    const { vkey, verifier } = createLogSigner('example.org/lost', keyOfSeed(1));
    const last = { origin: verifier.name, size: 3, root: new Uint8Array(32) };
    const transport: Transport = (method, url, ...rest) => {
      const { port, pathname } = new URL(url);
      const successor = createLogSigner('example.org/next', keyOfSeed(Number(port))).verifier;
      const json =
        pathname === '/info' ? { vkey } : { note: signSuccession(keyOfSeed(1), { successor, last }) };
      return (pathname === '/rotations' ? notFound : response(encodeUtf8(JSON.stringify(json))))(
        method,
        url,
        ...rest,
      );
    };
    const evidence: Evidence[] = [];
    const logs = (...endpoints: string[]) =>
      open({
        endpoints,
        trust: vkey,
        transport,
        acceptLoss: [formatVkey(createLogSigner('example.org/next', keyOfSeed(7)).verifier)],
        onEvidence: (one) => evidence.push(one),
      }).logs();
    await expect(logs('http://a:7', 'http://b:7')).rejects.toThrow('no endpoint serves example.org/next');
    const unconfirmed = open({ endpoints: ['http://a:7'], trust: vkey, transport });
    await expect(unconfirmed.logs()).rejects.toThrow('unconfirmed successor');
    expect(evidence).toEqual([]);
    await expect(logs('http://a:7', 'http://b:7', 'http://c:8')).rejects.toMatchObject({
      code: 'consistency-mismatch',
    });
    expect(verifyEvidence(evidence[0], { log: verifier })).toMatchObject({
      kind: 'two-successors',
      conclusive: true,
    });
  });

  it('cannot claim closure without a majority of endpoints', async () => {
    const own = await openTestSeries();
    const [log] = own.logs;
    await log!.add('one');
    const outsider = createLogSigner('example.org/outsider', keyOfSeed(9)).verifier;
    // One node uses the log key to close a forked history.
    const liar = await openTestApi({ disks: disksOf('example.org/1', 101) });
    await closeLog(liar.node, outsider);
    own.hosts.set('liar.example.org', injectTransport(liar.app));
    own.hosts.set('second.example.org', own.hosts.get('log1.example.org')!);
    const endpoints = ['http://liar.example.org', 'http://log1.example.org', 'http://second.example.org'];
    const series = openSeries({
      endpoints,
      trust: log!.vkey,
      transport: own.transport,
      discover: false,
      readFrom: 'stay',
    });
    await expect(series.logs()).rejects.toMatchObject({ code: 'consistency-mismatch' });
    await liar.close();
    // A real closing also needs the majority.
    await own.rollOver();
    const truth = own.hosts.get('log1.example.org')!;
    for (const host of ['liar.example.org', 'second.example.org'])
      own.hosts.set(host, (method, url, ...rest) =>
        (url.includes('/successor') ? notFound : truth)(method, url, ...rest),
      );
    const reordered = { endpoints: [endpoints[1]!, endpoints[0]!, endpoints[2]!], readFrom: 'stay' } as const;
    await expect(open({ ...reordered, transport: own.transport }).logs()).rejects.toThrow('only 1 of 3');
    const repeated = { ...reordered, endpoints: [endpoints[1]!, endpoints[1]!, endpoints[0]!] };
    await expect(open({ ...repeated, transport: own.transport }).logs()).rejects.toThrow('only 1 of 2');
    const unsigned = response(encodeUtf8(JSON.stringify({ note: 'unsigned' })));
    own.hosts
      .set('second.example.org', truth)
      .set('liar.example.org', (method, url, ...rest) =>
        (url.includes('/successor') ? unsigned : truth)(method, url, ...rest),
      );
    await expect(open({ ...reordered, transport: own.transport }).logs()).rejects.toMatchObject({
      code: 'note-malformed',
    });
    await own.close();
  });
});
