// testutils/e2e/package.extended.test.ts runs the guide's program, and kills it.
import http from 'node:http';
import { runInNewContext } from 'node:vm';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { openLog } from './open-log.ts';

let stderr: jest.SpyInstance;
beforeEach(() => (stderr = jest.spyOn(process.stderr, 'write').mockReturnValue(true)));
afterEach(() => stderr.mockRestore());

it('verifies appends, and proves after reopening that the log only grew', () =>
  withTempDir(async (path) => {
    const first = await openLog({ path, origin: 'example.org/embedded' });
    const added = await first.add('one', { tenant: 'acme' }).finally(first.close);
    expect(added.verified).toBe(true);

    const log = await openLog({ path });
    try {
      expect(stderr).toHaveBeenCalledWith(expect.stringContaining('rollback detection is unavailable'));
      expect(log.vkey).toBe(first.vkey);
      expect(log.vkey).toMatch(/^example\.org\/embedded\+/);
      const membership = (tenant: string) => log.membership({ payload: 'one' }, { tenant });
      expect(await membership('acme')).toMatchObject({ exists: true, verified: true });
      expect(await membership('globex')).toMatchObject({ exists: false, verified: true });
      const found = [];
      for await (const { text } of log.quickSearch('one', { tenant: 'acme' })) found.push(text);
      expect(found).toEqual(['one']);
      const { version } = await log.add('two');
      expect(await log.incremental(added.version, version)).toMatchObject({ verified: true });
    } finally {
      await log.close();
    }
  }));

it('runs the calls of an application, from an empty trail to an erasure', () =>
  withTempDir(async (path) => {
    const tenant = 'acme';
    const embedOrigins = ['http://localhost:3000'];
    await expect(openLog({ path, embedOrigins: ['*'] })).rejects.toThrow('embedOrigins');
    await (await openLog({ path, preset: 'audit' })).close();
    const log = await openLog({ path, preset: 'audit', embedOrigins });
    try {
      expect(await log.info()).toMatchObject({ embedOrigins, version: 0 });
      expect(await log.search('', { tenant }).count()).toBe(0);
      const { version } = await log.record({ tenant, action: 'user.login', actor: { id: 'u1' } });
      expect((await log.event(version)).labels).toContain('actor.id:u1');
      expect((await log.createViewerToken({ tenant })).link).toContain('#token=');
      const preview = await log.previewErasure('u1', { tenant });
      expect(await preview.run({ reason: 'test' })).toMatchObject({ erased: 1, verified: true });
    } finally {
      await log.close();
    }
  }));

it("copies the arguments from a test runner's sandbox, which the caller may reuse", () =>
  withTempDir(async (path) => {
    const log = await openLog({ path });
    try {
      await log.add('one', { tenant: 'acme' });
      const options = runInNewContext('({ tenant: "acme", loggedSince: new Date(0) })') as {
        tenant: string;
        loggedSince: Date;
      };
      const events = log.findByLabel([], options);
      options.tenant = 'globex';
      options.loggedSince.setFullYear(3000);
      const found = [];
      for await (const { text } of events) found.push(text);
      expect(found).toEqual(['one']);
    } finally {
      await log.close();
    }
  }));

it('rejects a second opener, and calls after close', () =>
  withTempDir(async (path) => {
    const log = await openLog({ path });
    await expect(openLog({ path }).finally(log.close)).rejects.toMatchObject({ code: 'store-locked' });
    await expect(log.add('late')).rejects.toMatchObject({ code: 'store-closed' });
    await log.close();
  }));

it('sends nothing through the global agent, which may be a proxy', () =>
  withTempDir(async (path) => {
    const log = await openLog({ path });
    try {
      await log.add('private');
      const { sockets, freeSockets } = http.globalAgent;
      expect(Object.keys({ ...sockets, ...freeSockets })).toEqual([]);
    } finally {
      await log.close();
    }
  }));

it('rejects an empty passphrase', () =>
  withTempDir(async (path) => {
    const opened = openLog({ path, passphrase: '' }).then((log) => log.close());
    await expect(opened).rejects.toMatchObject({ code: 'bad-request' });
  }));
