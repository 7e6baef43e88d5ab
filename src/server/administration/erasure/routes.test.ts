import { eraseCommand } from '../../../../cmd/erase/erase.ts';
import { administrators, clientOf, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { runCommand } from '../../../../testutils/fixtures/run-client.ts';
import { type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { listResponse } from '../../http-toolkit/schemas.ts';
import { erasedResponse } from './routes.ts';

const access = administrators('wendy', 'mallory');
const erase = (api: TestApi, body: object) =>
  postAs(api, 'mallory', '/erasures', { ranges: [[0, 0]], reason: 'tidying', ...body });

it('erases only the named versions, proves the reason and the credential, and preserves proofs', () =>
  withApi({ api: { access } }, async (api) => {
    const client = clientOf(api, { apiKey: 'wendy' });
    await client.addBulk(['secret', 'other', 'secret'], { labels: [['user:alice'], [], []] });
    expect(erasedResponse.parse((await erase(api, {})).json())).toMatchObject({ version: 3, archived: null });
    expect(await client.event(0)).toMatchObject({
      payloadStatus: 'erased',
      erasure: { version: 3, reason: 'tidying', writer: expect.stringMatching(/^local:(?!wendy)/) as string },
      writer: 'local:wendy',
      verified: true,
    });
    expect(await client.event(2)).toMatchObject({ payloadStatus: 'present', text: 'secret' });
    expect(await client.event(3)).toMatchObject({ kind: 1, writer: 'local:mallory' });
    expect(await client.membership('secret')).toMatchObject({ exists: true, version: 0 });
    const page = await api.app.inject({ url: '/events/0?at=0', headers: { 'api-key': 'wendy' } });
    expect(listResponse.parse(page.json()).erasures?.signedSnapshot.snapshot.version).toBe(3);
    expect(page.body).not.toMatch(/secret|alice/);
  }));

it('ignores other tenants and system events, and a client event that looks like an erasure', () =>
  withApi({ api: { access } }, async (api) => {
    const client = clientOf(api, { apiKey: 'wendy' });
    await client.addBulk(['same', 'same', 'same'], { tenants: ['acme', 'other', undefined] });
    expect((await erase(api, { ranges: [[0, 3]], tenant: 'acme' })).statusCode).toBe(201);
    await client.add(api.node.reader.systemPayload(4)!);
    const events = await Promise.all([1, 2, 3].map((version) => client.event(version)));
    expect(events.map(({ payloadStatus }) => payloadStatus)).toEqual(['erased', 'present', 'present']);
    expect(api.node.reader.erasedBy(0)).toBeUndefined();
  }));

it('exits with 0 only if every named version is erased', () =>
  withApi({ api: { access } }, async (api) => {
    await clientOf(api, { apiKey: 'wendy' }).addBulk(['a', 'b', 'c'], { tenants: ['acme', 'acme', 'other'] });
    const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
    async function run(flags: string) {
      const { exitCode, out } = await runCommand(
        eraseCommand,
        `erase -e ${url} -k wendy --reason r ${flags}`.split(' '),
      );
      return [exitCode, /versions (\S+) were not erased/.exec(out)?.[1]];
    }
    // These requests would erase nothing, so they must not leave an erasure in the log.
    expect(await run('--version 1-2')).toEqual([64, undefined]);
    expect(await run('--version 1-3 --tenant typo')).toEqual([64, undefined]);
    expect(await run('--version 0,3 --tenant acme')).toEqual([64, undefined]);
    expect(api.node.reader.version).toBe(3);
    expect(await run('--version 1-3 --tenant acme')).toEqual([2, '3']);
    expect(await run('--version 1-2 --tenant acme')).toEqual([0, undefined]);
    expect(await run('--version 1-2 --tenant acme')).toEqual([0, undefined]);
  }));

it('rejects invalid erasures and logs nothing', () =>
  withApi({}, async (api) => {
    await clientOf(api).addBulk(['a', 'b']);
    for (const body of [
      { reason: 1 },
      { reason: '' },
      { reason: 'x'.repeat(1025) },
      { ranges: [] },
      { ranges: [[1, 0]] },
      {
        ranges: [
          [0, 1],
          [1, 1],
        ],
      },
    ])
      expect([body, (await erase(api, body)).statusCode]).toEqual([body, 400]);
    expect((await erase(api, { ranges: [[0, 2]] })).statusCode).toBe(409);
    expect(api.node.reader.version).toBe(1);
  }));

it('erases at once, then waits for the archive or reports incomplete', async () => {
  let archived = 4;
  await withApi({ api: { archivePurged: () => archived } }, async (api) => {
    const { reader } = api.node;
    await clientOf(api).addBulk(['a', 'b', 'c', 'd']);
    const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
    const run = (...flags: string[]) =>
      runCommand(eraseCommand, ['erase', '-e', url, '--reason', 'r', ...flags]);
    expect(await run('--version', '3-1')).toMatchObject({ exitCode: 64 });
    expect(await run('--version', '3,0-1,1', '--wait', '0.1')).toMatchObject({ exitCode: 2 });
    expect([0, 1, 2, 3].map(reader.erasedBy)).toEqual([4, 4, undefined, 4]);
    const waiting = run('--version', '2');
    await until('the payload is erased', () => reader.erasedBy(2) === 5);
    archived = 6;
    expect(await waiting).toMatchObject({
      exitCode: 0,
      out: expect.stringContaining('is in the archive') as string,
    });
  });
});

it.each([
  '--query alice --yes',
  '--query label:user:alice --yes',
  '--query * --tenant acme --yes',
  '--version 1 --tenant acme',
])('repeats %s successfully only once the archive is purged', async (selection) => {
  let purged = 0;
  await withApi({ api: { access, archivePurged: () => purged } }, async (api) => {
    await clientOf(api, { apiKey: 'wendy' }).add('alice', { tenant: 'acme', labels: ['user:alice'] });
    const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
    const run = async (reason: string) => {
      const line = `erase -e ${url} -k wendy --wait 0 --reason ${reason} ${selection}`;
      return (await runCommand(eraseCommand, line.split(' '))).exitCode;
    };
    expect([await run('r'), await run('r'), await run('other')]).toEqual([2, 2, 2]);
    purged = 100;
    expect(await run('r')).toBe(0);
  });
});

it.each(['--version 0', '--query alice --yes'])(
  'warns after %s that a restore could undo it only until the archive has the erasure',
  async (selection) => {
    let size = 1;
    const archivePurgeProgress = () =>
      size === 0 ? Promise.reject(new Error('no store')) : Promise.resolve({ size, done: 0, total: 0 });
    await withApi({ api: { access, archivePurged: () => 0, archivePurgeProgress } }, async (api) => {
      await clientOf(api, { apiKey: 'wendy' }).add('alice');
      const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
      const run = () =>
        runCommand(eraseCommand, `erase -e ${url} -k wendy --wait 0 --reason r ${selection}`.split(' '));
      expect((await run()).out).toContain('a restore could undo it');
      size = 0;
      expect((await run()).out).toMatch(/unknown whether .*: the node cannot read the archive/);
      size = 100;
      const { out, exitCode } = await run();
      expect([exitCode, out]).toEqual([2, expect.stringContaining('may still have the payloads')]);
      expect(out).not.toContain('undo');
    });
  },
);

it('lets the next request join a lookup of locks that outlasts one', async () => {
  const lookups: ((locks: undefined) => void)[] = [];
  const archiveLocks = () => new Promise<undefined>((resolve) => lookups.push(resolve));
  let polls = 0;
  await withApi({ api: { archivePurged: () => (polls++, 1), archiveLocks } }, async ({ app }) => {
    const ask = async (): Promise<unknown> => (await app.inject('/erasures/archive?version=0')).json();
    const first = ask();
    await until('the lookup has begun', () => lookups.length > 0);
    const second = ask();
    const pollsOfOne = polls;
    await until('the second request waits', () => polls === 2 * pollsOfOne);
    expect(lookups).toHaveLength(1);
    lookups[0]!(undefined);
    expect([await first, await second]).toEqual([{ archived: true }, { archived: true }]);
  });
});

it('applies the minimum age to the youngest version, however many older ones are named', () => {
  const oldEvents = 1_100;
  const minimumAgeMs = 60_000;
  let now = Date.now();
  return withApi({ api: { access }, now: () => now }, async (api) => {
    await postAs(api, 'wendy', '/events/bulk', { events: Array<string>(oldEvents).fill('old') });
    now += minimumAgeMs;
    await postAs(api, 'wendy', '/events', { event: 'young' });
    await postAs(api, 'wendy', '/retention', { minimumAgeMs });
    // The node loads 512 headers at a time.
    for (const older of [0, 511, 512, 513, 1_024, oldEvents]) {
      const { body } = await erase(api, { ranges: [[oldEvents - older, oldEvents]] });
      expect([older, body]).toEqual([older, expect.stringContaining('has not reached the minimum age')]);
    }
    expect((await erase(api, { ranges: [[0, oldEvents - 1]] })).json()).toMatchObject({ ignored: [] });
  });
});
