import { administrators, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { createKey } from '../../../../testutils/fixtures/logged-keys.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { QedError } from '../../../core/base/errors.ts';
import { logChange } from '../../administration/credentials/service.ts';
import { noLeader } from '../readiness.ts';
import { createReadBarrier } from './read-barrier.ts';

const guarded = { api: { access: administrators('root') } };
const partitioned = { linearize: () => Promise.reject(noLeader()) };

it('shares one read index among requests, but none that began before them', () =>
  withApi({}, async ({ node }) => {
    const rounds: (() => void)[] = [];
    const linearize = () => new Promise<void>((resolve) => void rounds.push(resolve));
    const barrier = createReadBarrier({ ...node, reader: { ...node.reader, linearize } });
    const first = barrier.current();
    await until('the first round begins', () => rounds.length === 1);
    let served = 0;
    const later = Array.from({ length: 64 }, () => barrier.current().then(() => served++));
    rounds[0]!();
    await first;
    await until('the second round begins', () => rounds.length > 1);
    expect(served).toBe(0);
    rounds[1]!();
    await Promise.all(later);
    expect(rounds).toHaveLength(2);
  }));

it.each([
  ['key', ''],
  ['key', '?stale=true'],
  ['token', ''],
  ['token', '?stale=true'],
])('rejects a revoked credential on a lagging node: %s%s', (kind, query) =>
  withApi(guarded, async (api) => {
    const key = await createKey(api, 'app', ['read'], 'acme');
    const { token } = (await postAs(api, key, '/tokens', {})).json<{ token: string }>();
    const read = () => postAs(api, kind === 'key' ? key : token, `/proofs/label${query}`, { tenant: 'acme' });
    expect((await read()).statusCode).toBe(200);
    let applied: Promise<unknown> | undefined;
    const linearize = () => (applied ??= logChange(api.node, { action: 'revoke', name: 'app' }, ''));
    Object.assign(api.node.reader, { linearize });
    expect((await read()).statusCode).toBe(401);
  }),
);

it('serves pinned pages only with recent leader contact', () =>
  withApi({}, async (api) => {
    await postAs(api, '', '/events', { event: 'a' });
    const statuses = async (at: number) => [
      (await api.app.inject(`/events?at=${at}`)).statusCode,
      (await postAs(api, '', '/proofs/label', { at, head: 0 })).statusCode,
    ];
    Object.assign(api.node.reader, partitioned, { stalenessMs: () => 1_000 });
    expect(await statuses(0)).toEqual([200, 200]);
    expect(await statuses(1)).toEqual([503, 503]);
    expect((await postAs(api, '', '/proofs/label', { label: '{"at":0}' })).statusCode).toBe(503);
    Object.assign(api.node.reader, { stalenessMs: () => 2_001 });
    expect(await statuses(0)).toEqual([503, 503]);
  }));

it('keeps reading on a single node whose engine has failed', () =>
  withApi(guarded, async (api) => {
    const headers = { 'api-key': await createKey(api, 'app', ['read']) };
    Object.assign(api.node.reader, partitioned);
    api.node.health.reportWriteFailure(new QedError('store-failed', 'cannot write'));
    expect((await api.app.inject({ url: '/events/0', headers })).statusCode).toBe(200);
    Object.assign(api.node.cluster, { isStandalone: () => false });
    expect((await api.app.inject({ url: '/events/0', headers })).statusCode).toBe(503);
  }));
