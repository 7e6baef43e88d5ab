// A log with its signing key tries to keep an event from a tenant's feed.
import { connectionTo, withholding } from '../../../testutils/adversarial/forgeries/forged-client.ts';
import { forgedEvents } from '../../../testutils/adversarial/forgeries/forged-events.ts';
import { jsonResponse } from '../../../testutils/fakes/log-transport.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { retention, salt, secret, userRule } from '../../../testutils/fixtures/replay-inputs.ts';
import {
  NATIVE,
  signedLog,
  type BatchInput,
  type SignedLog,
} from '../../../testutils/fixtures/signed-log.ts';
import { openSession, type ClientOptions } from '../../client/client.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { rulesEvent } from '../../core/protocol/system-events/label-rules.ts';
import { tenantSecretEvent } from '../../core/protocol/system-events/tenant-secret.ts';
import { systemRequest } from '../../server/state/request.ts';
import { BatchEncoder } from './batch-encoder.ts';
import { parseList } from './list.ts';
import { TenantSource } from './tenant-source.ts';

const { valid: feeds } = parseList(
  Buffer.from('{"feeds":[{"name":"a","tenant":"acme","url":"http://a.test","start":0}]}'),
);
const honest = signedLog([
  secret,
  userRule,
  payloadRequest(['{"user":"ann"}', '{"user":"bob"}'], { tenants: ['acme', 'globex'] }),
]);

const sourceOf = (log: SignedLog, options: Partial<ClientOptions> = {}) =>
  new TenantSource(
    openSession({ ...connectionTo(log), allowIncomplete: false, ...options }),
    new AbortController().signal,
  );

async function versionsOf(source: TenantSource): Promise<number[]> {
  const page = await source.read(1, (await source.watch(undefined)).size, feeds);
  return page.sliceOf(feeds[0]!).items.map(({ version }) => version);
}

it("yields only the tenant's events, and proves its rules once", async () => {
  const transport = jest.fn(connectionTo(honest).transport);
  const source = sourceOf(honest, { transport });
  expect(await versionsOf(source)).toEqual([2]);
  transport.mockClear();
  expect(await versionsOf(source)).toEqual([2]);
  expect(transport).toHaveBeenCalledTimes(2);
});

it('lets other feeds run between the terms of a query on one event', async () => {
  const entry = {
    name: 'a',
    tenant: 'acme',
    url: 'http://a.test',
    start: 0,
    query: 'ann NOT (b OR c OR d OR e OR f)',
  };
  const feed = parseList(Buffer.from(JSON.stringify({ feeds: [entry] }))).valid[0]!;
  const source = sourceOf(honest);
  const { items } = (await source.read(1, (await source.watch(undefined)).size, [feed])).sliceOf(feed);
  let turns = 0;
  const seen = new Set<number>();
  let time = 0;
  const clock = jest.spyOn(performance, 'now').mockImplementation(() => {
    seen.add(turns);
    setImmediate(() => turns++);
    return (time += 10);
  });
  const batch = await new BatchEncoder()
    .encode(feed, { items, freshUntil: Infinity, delivered: undefined }, new AbortController().signal)
    .finally(() => clock.mockRestore());
  expect(batch.events).toHaveLength(1);
  expect(seen.size).toBeGreaterThanOrEqual(6);
});

it.each([
  [
    'not derived from the tenant secret',
    { 0: { systemPayload: tenantSecretEvent.encode({ salt, secret: new Uint8Array(32).fill(3) }) } },
  ],
  ['no tenant secret', { 0: { entry: { kind: KIND.client } } }],
  ['do not follow its rules', { 1: { entry: { kind: KIND.client } } }],
])('rejects a forgery: %s', async (message, forgery) => {
  await expect(versionsOf(sourceOf(forgedEvents(honest, forgery)))).rejects.toThrow(message);
});

it('does not take a withheld secret for a forgery', async () => {
  await expect(versionsOf(sourceOf(withholding(honest, 0)))).rejects.not.toMatchObject({
    kind: 'verification',
  });
});

it('takes no other error for an empty log, which cannot have a maximum age', async () => {
  const watch = (code: string, maxAgeMs?: number) => {
    const transport = () => Promise.resolve(jsonResponse(404, { code, message: code }));
    return sourceOf(honest, { transport, maxAgeMs }).watch(undefined);
  };
  expect(await watch('log-empty')).toEqual({ size: 0 });
  await expect(watch('log-empty', 1_000)).rejects.toThrow('could not verify');
  await expect(watch('not-found')).rejects.toThrow('not-found');
});

describe('a log whose payloads have expired', () => {
  const TENANTS = ['acme', 'b', 'c', 'd'];
  const events = payloadRequest(TENANTS, { tenants: TENANTS });
  const START = [secret, retention({ lifetimeMs: 60_000 }), events, events];

  function expiredLog(later: readonly BatchInput[]): SignedLog {
    const log = signedLog([...START, ...later], { timeOf: (index) => index });
    log.state.stored.clear();
    return log;
  }

  function open(first: SignedLog) {
    let { transport } = connectionTo(first);
    const chains = { requests: 0, bytes: 0, areForbidden: false };
    const source = sourceOf(first, {
      async transport(...request) {
        const response = await transport!(...request);
        if (!request[1].includes('/proofs/label')) return response;
        chains.requests++;
        chains.bytes += response.bytes.length;
        return chains.areForbidden ? jsonResponse(403, { code: 'forbidden', message: 'refused' }) : response;
      },
    });
    function growTo(log: SignedLog): void {
      const served = connectionTo(log).transport!;
      transport = (...request) => {
        if (!request[1].includes('/incremental')) return served(...request);
        const { start, end } = JSON.parse(Buffer.from(request[3]!).toString()) as {
          start: number;
          end: number;
        };
        return Promise.resolve(jsonResponse(200, log.incremental(start, end)));
      };
    }
    const read = async (from: number) =>
      (await source.read(from, (await source.watch(undefined)).size, feeds)).sliceOf(feeds[0]!);
    return { chains, growTo, read };
  }

  it("reads only the policies of the feeds' tenants, and each once", async () => {
    const { chains, read } = open(expiredLog([retention({ tenant: 'b', hold: true })]));
    expect((await read(0)).items).toHaveLength(2);
    expect((await read(6)).items).toHaveLength(1);
    // The secret, the tenant's rules, its policies and those of the whole log.
    expect(chains.requests).toBe(4);
  });

  it.each(['acme', null])('notices a later hold on %s, also after a failure to read it', async (tenant) => {
    const { chains, growTo, read } = open(expiredLog([]));
    expect((await read(0)).error).toBeUndefined();
    growTo(expiredLog([retention({ tenant, hold: true })]));
    await read(10);
    chains.areForbidden = true;
    await expect(read(0)).rejects.toThrow('refused');
    chains.areForbidden = false;
    expect(await read(0)).toMatchObject({ end: 2, error: { code: 'payload-withheld' } });
  });

  it.each([
    ['policies', retention({ tenant: 'acme', lifetimeMs: 60_000 })],
    [
      'rules',
      systemRequest(NATIVE.hash, rulesEvent, { salt, tenant: 'acme', rules: [] }, { tenant: 'acme' }),
    ],
  ])('reads only the new part of a long chain of %s', async (_name, change) => {
    const changes = Array<BatchInput>(100).fill(change);
    const { chains, growTo, read } = open(expiredLog(changes));
    await read(0);
    const whole = chains.bytes;
    growTo(expiredLog([...changes, change]));
    expect((await read(0)).items).toHaveLength(2);
    expect(chains.bytes - whole).toBeLessThan(whole / 4);
  });
});
