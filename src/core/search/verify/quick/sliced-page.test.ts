// Pages by event time from a node that times out on long ranges, compared with whole ones.
import { injectTransport } from '../../../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs } from '../../../../../testutils/fixtures/api-client.ts';
import { openTestApi, type TestApi } from '../../../../../testutils/fixtures/test-node.ts';
import { QedError } from '../../../base/errors.ts';
import { type Client, type QuickStatus } from '../../../../client/index.ts';
import { errorBody } from '../../../../server/http-toolkit/create-server.ts';
import { SEARCH_PATH, type PageParameters } from '../../wire.ts';
import { readSlices } from './slices.ts';

const SIZE = 900;
const START = Date.UTC(2020, 0, 1);

let api: TestApi;

/** Times are out of order, and each is shared by events of all slices. */
const eventOf = (i: number) => ({ time: new Date(START + ((i * 7) % 11)).toISOString(), i, n: i % 13 });

beforeAll(async () => {
  api = await openTestApi({ now: Date.now, api: { access: administrators('k') } });
  await connect().addBulk(Array.from({ length: SIZE }, (_, i) => eventOf(i)));
  for (const version of [5, 800])
    await postAs(api, 'k', '/erasures', { ranges: [[version, version]], reason: 'r' });
});
afterAll(() => api.close());

interface SlowNode {
  /** The node times out beyond so many versions. */
  readonly versionsMax?: number;
  readonly changeRequest?: (sent: PageParameters) => PageParameters;
  readonly changePage?: (page: object, sent: PageParameters) => object;
}

function connect({ versionsMax = Infinity, changeRequest, changePage }: SlowNode = {}): Client {
  const inject = injectTransport(api.app);
  const encode = (value: object) => Buffer.from(JSON.stringify(value));
  return clientOf(api, {
    apiKey: 'k',
    async transport(method, url, headers, body, signal) {
      if (!url.endsWith(SEARCH_PATH)) return inject(method, url, headers, body, signal);
      const sent = JSON.parse(Buffer.from(body!).toString()) as PageParameters;
      const { from = 0, to = SIZE } = sent;
      const response = await inject(method, url, headers, encode(changeRequest?.(sent) ?? sent), signal);
      if (to - from >= versionsMax)
        return { ...response, status: 422, bytes: encode(errorBody(new QedError('search-timeout', 'slow'))) };
      if (!changePage) return response;
      const page = JSON.parse(Buffer.from(response.bytes).toString()) as object;
      return { ...response, bytes: encode(changePage(page, sent)) };
    },
  });
}

async function versionsOf(matches: AsyncIterable<{ version: number }>): Promise<number[]> {
  const versions: number[] = [];
  for await (const { version } of matches) versions.push(version);
  return versions;
}

describe.each(['asc', 'desc'] as const)('in %s order', (order) => {
  const options = { sort: 'time', order, since: new Date(START + 1), until: new Date(START + 9) } as const;

  it('merges the slices to the result of one request, and reports progress', async () => {
    const reports: QuickStatus[] = [];
    const search = connect({ versionsMax: 300 }).quickSearch('n=1', {
      ...options,
      onProgress: (status) => reports.push(status),
    });
    const whole = connect().quickSearch('n=1', options);
    expect([await versionsOf(search), search.status]).toEqual([await versionsOf(whole), whole.status]);
    const unfinished = reports.filter(({ counting }) => counting);
    expect(new Set(unfinished.map(({ counting }) => counting!.read)).size).toBeGreaterThan(2);
    expect(unfinished[0]!.headline).toBe('the sort in the log is unfinished');
  });

  it('continues among equal times, after short pages, and from a cursor of the node', async () => {
    const expected = await versionsOf(connect().quickSearch('n=1', options));
    const changeRequest = (sent: PageParameters) => ({ ...sent, limit: Math.min(sent.limit!, 6) });
    const versions: number[] = [];
    let cursor: string | undefined;
    do {
      const client = cursor ? connect({ versionsMax: 300, changeRequest }) : connect();
      const search = client.quickSearch('n=1', { ...options, limit: 17, cursor });
      versions.push(...(await versionsOf(search)));
      ({ cursor } = search.status);
    } while (cursor);
    expect(versions).toEqual(expected);
  });
});

it('asks older slices only for times that can still enter the page', async () => {
  const asked: PageParameters[] = [];
  const client = connect({ versionsMax: 300, changeRequest: (sent) => (asked.push(sent), sent) });
  await versionsOf(client.quickSearch('', { sort: 'time', limit: 3 }));
  expect(asked.at(-1)).toMatchObject({ from: 0, since: START + 10 });
});

it('rejects an event that two slices return', async () => {
  const client = connect({ versionsMax: 300, changeRequest: (sent) => ({ ...sent, from: 0, to: SIZE }) });
  await expect(versionsOf(client.quickSearch('i=7', { sort: 'time' }))).rejects.toThrow('version 7 twice');
});

it('rejects a slice whose empty pages never end', async () => {
  const client = connect({
    versionsMax: 300,
    changeRequest: (sent) => ({ ...sent, cursor: undefined, from: 0, to: 0 }),
    changePage: (page, { cursor }) => ({ ...page, next: cursor === 'a' ? 'b' : 'a' }),
  });
  await expect(versionsOf(client.quickSearch('i=7', { sort: 'time' }))).rejects.toThrow('without progress');
});

it('does not merge the slices of a node that may date events differently', async () => {
  const client = connect({ versionsMax: 300, changePage: (page) => ({ ...page, language: 99 }) });
  await expect(versionsOf(client.quickSearch('i=7', { sort: 'time' }))).rejects.toMatchObject({
    code: 'search-unsupported',
  });
});

it('begins a huge range with a slice that a node can scan', async () => {
  const control = { onProgress: () => undefined, now: () => 0 };
  const slices = readSlices({ from: 0, to: 1e8 }, 'asc', (slice) => Promise.resolve(slice), control);
  expect((await slices.next()).value).toEqual({ from: 0, to: 65_535 });
});
