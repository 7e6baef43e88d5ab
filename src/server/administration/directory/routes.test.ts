import { omitUndefined } from '../../../core/base/options.ts';
import { administrators, clientOf, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { createKey } from '../../../../testutils/fixtures/logged-keys.ts';
import { type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { type Client } from '../../../client/client.ts';
import { eraseEvents } from '../erasure/service.ts';
import { setRetention } from '../retention/service.ts';
import { SCAN_EVENTS_MAX } from './directory.ts';
import { createSuggestions } from './suggestions.ts';
import { type Reader } from '../../runtime/read/reader.ts';

const HOUR_MS = 3_600_000;

function withLog(work: (client: Client, api: TestApi) => Promise<void>, now = Date.now) {
  return withApi({ now, api: { access: administrators('root') } }, (api) =>
    work(clientOf(api, { apiKey: 'root', now }), api),
  );
}

const add = async (client: Client, tenant: string | undefined, ...labels: string[]) =>
  (await client.add('{"user":"carol"}', omitUndefined({ labels, tenant }))).version;

/** Also returns the versions whose payloads were read. */
function observe(reader: Reader, bytesMax?: number) {
  const read: number[] = [];
  const payloads: Reader['payloads'] = (versions, limit) => {
    read.push(...versions);
    return reader.payloads(versions, limit);
  };
  return {
    read,
    ...createSuggestions(Object.assign(Object.create(reader) as Reader, { payloads }), bytesMax),
  };
}

it('suggests given and derived labels of one tenant, as events arrive', () =>
  withLog(async (client, api) => {
    expect(await client.suggestLabels('')).toEqual([]);
    expect(await client.suggestTenants('')).toEqual([]);
    await add(client, undefined, 'actor:dora');
    expect(await client.suggestLabels('', { tenant: 'acme' })).toEqual([]);
    await add(client, 'acme', 'actor:Benjamin');
    await add(client, 'globex', 'actor:benedict');
    expect(await client.suggestLabels('ben', { tenant: 'acme' })).toEqual(['actor:Benjamin']);
    await postAs(api, 'root', '/rules', { rules: [{ name: 'user', pointer: '/user', type: 'value' }] });
    for (const _ of [1, 2]) await add(client, 'acme');
    expect(await client.suggestLabels('', { tenant: 'acme' })).toEqual(['user:carol', 'actor:Benjamin']);
    expect(await client.suggestLabels('')).toEqual(['actor:dora']);
    await createKey(api, 'new', ['read'], 'initech');
    expect(await client.suggestTenants('')).toEqual(['acme', 'globex', 'initech']);
    expect(await client.suggestTenants('LOB')).toEqual(['globex']);
  }));

it('restricts a token to its tenant, and suggests nothing to a token for a label', () =>
  withLog(async (client, api) => {
    await add(client, undefined, 'default');
    await add(client, 'acme', 'a');
    const suggested = async (options: object) =>
      clientOf(api, { apiKey: (await client.createViewerToken(options)).token }).suggestLabels('');
    expect(await suggested({})).toEqual(['default']);
    expect(await suggested({ tenant: 'acme' })).toEqual(['a']);
    expect(await suggested({ tenant: 'acme', label: 'b' })).toEqual([]);
  }));

it('suggests a name only while an event with it is not erased', () =>
  withLog(async (client, api) => {
    const { node } = api;
    const tenant = 'acme';
    const versions = [await add(client, tenant, 'both'), await add(client, tenant, 'both', 'newer')];
    await clientOf(api, { apiKey: 'root', sendPayloads: false }).addBulk(['digest'], {
      tenant,
      labels: [['both', 'not-stored']],
    });
    const suggested = async () => [
      ...(await client.suggestLabels('', { tenant })).toSorted(),
      ...(await client.suggestTenants('')),
    ];
    expect(await suggested()).toEqual(['both', 'newer', tenant]);
    for (const expected of [['both', tenant], []]) {
      const version = versions.pop()!;
      await eraseEvents(node, { tenant, ranges: [[version, version]], reason: 'request' });
      expect(await suggested()).toEqual(expected);
    }
  }));

it('drops the labels of expired events before they are deleted, unless they are held', () =>
  withLog(
    async (client, { node }) => {
      await setRetention(node, { lifetimeMs: HOUR_MS });
      const version = await add(client, undefined, 'expired');
      await setRetention(node, { hold: true });
      expect(await client.suggestLabels('')).toEqual(['expired']);
      await setRetention(node, { hold: false });
      expect(await client.suggestLabels('')).toEqual([]);
      expect(await node.reader.payloads([version])).toMatchObject([{ labels: ['expired'] }]);
    },
    // The directory reads the system clock.
    () => Date.now() - 2 * HOUR_MS,
  ));

it('bounds the work of a request, and continues with the next', () =>
  withLog(async (client, api) => {
    await add(client, undefined, 'oldest');
    const events = Array.from({ length: SCAN_EVENTS_MAX }, () => ({ event: 'a', labels: ['common'] }));
    await postAs(api, 'root', '/events/bulk', { events });
    const { labels, read } = observe(api.node.reader);
    expect(await labels(undefined, '', 9)).toEqual(['common']);
    await add(client, undefined, 'newest');
    await until('the scan ends', async () => (await labels(undefined, '', 9)).length === 3);
    expect(read).toHaveLength(3);
  }));

it('evicts a tenant for many other tenants, but not for one with many labels', () =>
  withLog(async (client, { node }) => {
    const version = await add(client, 'small', 'a');
    const events = Array.from({ length: 1_000 }, (_, i) => `request:${i}`);
    await client.addBulk(events, { tenant: 'large', labels: events.map((label) => [label]) });
    const others = events.slice(0, 60);
    await client.addBulk(others, { tenants: others });
    const { labels, read } = observe(node.reader, 100_000);
    const loadsAfter = async (tenants: readonly string[]) => {
      for (const tenant of tenants) await labels(tenant, '', 1);
      expect(await labels('small', '', 1)).toEqual(['a']);
      return read.filter((one) => one === version).length;
    };
    expect([await loadsAfter([]), await loadsAfter(['large']), await loadsAfter(others)]).toEqual([1, 1, 2]);
  }));

it('finds the tenants before and within a long run of another', () =>
  withLog(async (client, { node }) => {
    const events = Array.from({ length: 1_500 }, String);
    for (const tenant of ['before', 'within']) {
      await add(client, tenant);
      await client.addBulk(events, { tenant: 'large' });
    }
    let headers = 0;
    const header: Reader['header'] = (version) => {
      headers++;
      return node.reader.header(version);
    };
    const { tenants } = createSuggestions(Object.assign(Object.create(node.reader) as Reader, { header }));
    await until('the scan ends', async () => (await tenants('', 9)).length === 3);
    expect(headers).toBeLessThan(1_000);
  }));

it('suggests more than 20 tenants on request', () =>
  withLog(async (client) => {
    await Promise.all(Array.from({ length: 22 }, (_, i) => add(client, `shop-${i}`)));
    expect(await client.suggestTenants('')).toHaveLength(20);
    expect(await client.suggestTenants('', 40)).toHaveLength(22);
    await expect(client.suggestTenants('', 501)).rejects.toThrow('limit');
  }));
