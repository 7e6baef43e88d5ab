// Scans of several pages against an in-memory node: order and prefetching.
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { editPages } from '../../testutils/reference/compact.ts';
import { QedError } from '../core/base/errors.ts';
import { decodeUtf8, encodeUtf8 } from '../core/crypto/encoding.ts';
import { verifyList } from '../core/protocol/proofs/list-proof.ts';
import { createClient } from './client.ts';
import { type TransportResponse } from './transport/transport.ts';

const COUNT = 3_200;
let api: TestApi;

const trust = () => ({ log: api.node.identity.signer.verifier });

type Proxy = (send: () => Promise<TransportResponse>) => Promise<TransportResponse>;

/** `third` handles the third page, which is the first to be prefetched. */
function connect(third: Proxy = (send) => send()) {
  const pages: AbortSignal[] = [];
  const client = createClient({
    endpoints: ['http://node0.example'],
    discover: false,
    trust: trust(),
    primitives: NATIVE,
    transport(method, url, headers, body, signal) {
      const send = () => injectTransport(api.app)(method, url, headers, body, signal);
      const isPage = url.includes('compact') || (body && decodeUtf8(body)!.includes('compact'));
      return isPage && pages.push(signal) === 3 ? third(send) : send();
    },
  });
  return { client, pages };
}

async function versionsOf(events: AsyncIterable<{ version: number }>): Promise<number[]> {
  const versions: number[] = [];
  for await (const { version } of events) versions.push(version);
  return versions;
}

const ALL = Array.from({ length: COUNT }, (_, version) => version);

beforeAll(async () => {
  api = await openTestApi();
  await connect().client.addBulk(ALL.map((version) => `event ${version}`));
});
afterAll(() => api.close());

describe.each([
  { name: 'a range', options: { allTenants: true }, pageCount: 4, second: 1_000 },
  { name: 'a chain', options: { label: [], tenant: null }, pageCount: 5, second: 100 },
])('a scan of $name', ({ options, pageCount, second }) => {
  it('requests each page once, and again if its prefetch failed', async () => {
    const { client, pages } = connect(() => Promise.reject(new QedError('forbidden', 'injected')));
    expect((await versionsOf(client.list(options))).join()).toBe(ALL.join());
    expect(pages).toHaveLength(pageCount + 1);
  });

  it('prefetches two pages from the second on, and cancels them when it stops', async () => {
    const { client, pages } = connect(() => new Promise(() => undefined));
    for await (const { version, payload } of client.list(options)) {
      if (version === 0) expect([pages.length, payload!.buffer.byteLength]).toEqual([1, 'event 0'.length]);
      if (version === second) break;
    }
    expect([pages.length, pages[2]!.aborted]).toEqual([4, true]);
  });

  it('verifies a prefetched page', async () => {
    const { client } = connect(async (send) => {
      const response = await send();
      const text = editPages(decodeUtf8(response.bytes)!, (page) => page.replace('event 2050', 'other'));
      return { ...response, bytes: encodeUtf8(text) };
    });
    expect(await codeOfPromise(versionsOf(client.list(options)))).toBe('payload-mismatch');
  });
});

it('verifies a descending page only as descending', async () => {
  const page: unknown = (await api.app.inject('/events?from=2&order=desc&encoding=compact')).json();
  const verify = (order: 'asc' | 'desc') => verifyList(page, { from: 2, order }, trust(), NATIVE).entries;
  expect(verify('desc').map(({ version }) => version)).toEqual([2, 1, 0]);
  expect(() => verify('asc')).toThrow('consecutive entries');
});
