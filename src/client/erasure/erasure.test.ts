import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs, withApi } from '../../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../../testutils/fixtures/bound-key.ts';
import { refusalOf } from '../../../testutils/fixtures/refusal.ts';
import { type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { type ArchiveProgress } from '../../server/runtime/node.ts';
import { verifyFile, type Client, type ErasureProgress } from '../index.ts';

const reason = 'case 17';
const grant = (tenant: string, id: string) => ({
  tenant,
  action: 'role.granted',
  actor: { id },
  targets: [{ id: 'ann' }],
});
const remaining = (client: Client) => client.search('ann', { allTenants: true }).count();

function withLog(work: (admin: Client, api: TestApi) => Promise<void>): Promise<void> {
  return withApi({ api: { access: administrators('admin') } }, async (api) => {
    const admin = clientOf(api, { apiKey: 'admin', allowIncomplete: false });
    for (const event of [grant('acme', 'ann'), grant('acme', 'bob'), grant('globex', 'bob')])
      await admin.record(event);
    await work(admin, api);
  });
}

it('previews, erases once and proves it with a bound key', () =>
  withLog(async (admin, api) => {
    const client = clientOf(api, { apiKey: await createBoundKey(api, 'acme', ['read', 'erase']) });
    const preview = await client.previewErasure('ann', { tenant: 'acme' });
    expect(preview.actors.values).toEqual(['ann', 'bob'].map((value) => ({ value, count: 1 })));
    await expect(preview.run({ reason: 'Ann asked' })).rejects.toThrow('can never be erased');
    expect(await remaining(admin)).toBe(3);
    const steps: ErasureProgress[] = [];
    const result = await preview.run({ reason, onProgress: (step) => void steps.push(step) });
    expect([result.erased, result.verified, await remaining(admin)]).toEqual([2, true, 1]);
    expect(steps).toContainEqual({ phase: 'erasing', done: 2, total: 2 });
    let proof = '';
    for await (const line of result.save()) proof += line;
    expect((await verifyFile(proof, {}, client.trust!)).content.kind).toBe('erasure');
    await expect(preview.run({ reason })).rejects.toThrow('already run');
  }));

it.each(['staff_7', 'usr_81'])('erases an impersonation by the identifier %s', (id) =>
  withLog(async (admin) => {
    await admin.record({ ...grant('acme', 'staff_7'), onBehalfOf: { id: 'usr_81' } });
    const preview = await admin.previewErasure(id, { tenant: 'acme' });
    expect(preview.actors.values).toEqual([{ value: 'staff_7', count: 1 }]);
    expect((await preview.run({ reason })).erased).toBe(1);
  }),
);

it('never guesses the tenant', () =>
  withLog(async (admin) => {
    await admin.add('ann');
    await expect(admin.previewErasure('ann')).rejects.toMatchObject({ code: 'tenant-required' });
    for (const scope of [{ allTenants: true }, { tenant: null }])
      await expect(admin.previewErasure('*', scope)).rejects.toMatchObject({ kind: 'caller' });
    await (await admin.previewErasure('ann', { tenant: null })).run({ reason });
    expect(await remaining(admin)).toBe(3);
  }));

it('throws if a later match or a legal hold leaves a payload', () =>
  withLog(async (admin, api) => {
    const preview = () => admin.previewErasure('ann', { allTenants: true });
    const first = await preview();
    await admin.record(grant('acme', 'eve'));
    await expect(first.run({ reason })).rejects.toThrow('1 payload not erased');
    await postAs(api, 'admin', '/retention', { hold: true });
    await expect((await preview()).run({ reason })).rejects.toThrow('legal hold');
  }));

it.each(['searching', 'erasing'])('reports no success if it is cancelled while %s', (when) =>
  withLog(async (admin) => {
    const stop = new AbortController();
    const onProgress = ({ phase }: ErasureProgress) => (phase === when ? stop.abort() : undefined);
    const control = { signal: stop.signal, onProgress };
    const preview = admin.previewErasure('ann', { allTenants: true, ...control });
    await expect(preview.then(({ run }) => run({ reason, ...control }))).rejects.toThrow('aborted');
    expect(await remaining(admin)).toBe(when === 'erasing' ? 1 : 3);
  }),
);

it('does not repeat a request whose response is lost', () =>
  withLog(async (_, api) => {
    const inject = injectTransport(api.app);
    const before = api.node.reader.version;
    const transport: typeof inject = async (...request) => {
      const response = await inject(...request);
      if (request[1].includes('/erasures?')) throw new Error('connection reset');
      return response;
    };
    const preview = await clientOf(api, { apiKey: 'admin', tenant: 'acme', transport }).previewErasure('*');
    await expect(preview.run({ reason })).rejects.toThrow('the erasure may or may not be logged');
    expect(api.node.reader.version).toBe(before! + 1);
  }));

it('erases nothing without a reason, or with an invalid wait', () =>
  withLog(async (admin) => {
    const { run } = await admin.previewErasure('ann', { tenant: 'acme' });
    expect(await refusalOf(() => run({} as never))).toContain('an erasure requires a reason');
    for (const waitSeconds of [-1, 601, NaN])
      expect(await refusalOf(() => run({ reason, waitSeconds }))).toBe(
        'bad-request: run: waitSeconds must be from 0 to 600',
      );
    expect((await run({ reason, waitSeconds: 600 })).erased).toBe(2);
  }));

it.each([0, 1, 2])('reports an Object Lock that affects only request %i of three', (lockedRequest) => {
  let lockedVersion = NaN;
  const archive: ArchiveProgress = {
    archivePurged: () => Infinity,
    archiveLocks: ({ first, end }) =>
      Promise.resolve(
        first <= lockedVersion && lockedVersion < end ? { objects: 1, until: Infinity } : undefined,
      ),
  };
  return withApi({ api: { access: administrators('admin'), ...archive } }, async (api) => {
    const admin = clientOf(api, { apiKey: 'admin', allowIncomplete: false });
    await admin.addBulk(['ann', 'ann', 'ann'], { tenants: ['acme', 'globex', 'initech'] });
    lockedVersion = api.state.balloon.size + lockedRequest;
    const preview = await admin.previewErasure('ann', { allTenants: true });
    await expect(preview.run({ reason })).rejects.toThrow('Object Lock retains 1 object');
  });
});
