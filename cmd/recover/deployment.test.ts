import {
  appendFileSync,
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { openStore } from '../../src/server/archive/store/open-store.ts';
import { parseTrust } from '../../src/core/verify/trust.ts';
import { newKey } from '../../testutils/fixtures/recovery.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { add, has, isReady, withTestCluster, type TestCluster } from '../../testutils/fixtures/servers.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import {
  ARCHIVE,
  filesIn,
  generate,
  modeOf,
  withBucket,
  type TestBucket,
} from '../generate/deployment.suite.ts';

const LOSSY = '--accept-data-loss';

/** A stopped node with one event, and its folder. */
async function deploy(cluster: TestCluster, bucket: TestBucket) {
  const [folder, data] = [join(cluster.path, 'qed'), join(cluster.path, 'a')];
  await generate(folder);
  appendFileSync(join(folder, 'node.env'), `QED_PATH='${data}'\n`);
  const events: string[] = [];
  /** Starts the node with the folder's key, finds all events, and adds another. */
  async function serve(): Promise<void> {
    const archive = { store: await openStore(ARCHIVE), everyMs: 20 };
    const logKeyPath = join(folder, 'node/log_key.pem');
    const server = await cluster.start('a', {
      logKeyPath,
      archive,
      soleWriter: { recoverCommand: 'recover' },
    });
    await until('it is ready', () => isReady(server));
    expect(events.filter((event) => !has(server, event))).toEqual([]);
    events.push(`event ${events.length}`);
    expect(await add(server, events.at(-1)!)).toEqual({ status: 201 });
    await cluster.stopGracefully(server);
  }
  await serve();
  return {
    ...bucket,
    cluster,
    folder,
    data,
    serve,
    loseDisk: () => rmSync(data, { recursive: true }),
    recover: (...flags: string[]) => runQed(['recover', '--deployment', folder, ...flags]),
    trust: () => parseTrust(filesIn(folder)['trust/trust.txt']!),
  };
}

const withDeployment = (work: (deployment: Awaited<ReturnType<typeof deploy>>) => Promise<void>) =>
  withBucket((bucket) => withTestCluster(async (cluster) => work(await deploy(cluster, bucket))));

it('continues under the standby key after each dead disk, from a copy with any modes', () =>
  withDeployment(async ({ folder, serve, loseDisk, recover, trust }) => {
    for (const [generation, mode] of [
      [2, 0o777],
      [3, 0o700],
    ] as const) {
      const { next } = trust();
      loseDisk();
      for (const name of ['.', 'node', 'trust', ...Object.keys(filesIn(folder))])
        chmodSync(join(folder, name), mode);
      process.env['AWS_ENDPOINT_URL_S3'] = 'http://127.0.0.1:1';
      const { err, exitCode } = await recover(LOSSY);
      expect(err).toMatch(`continues as audit.example.org/audit/${generation}.`);
      expect(exitCode).toBe(0);
      expect(trust()).toMatchObject({
        log: next,
        next: { name: `audit.example.org/audit/${generation + 1}` },
      });
      expect(readdirSync(join(folder, 'offline'))).toHaveLength(1);
      const shared = ['.', 'node', 'node/api_keys', 'trust/trust.txt'];
      expect(shared.map((name) => modeOf(folder, name)).join()).toBe('700,755,644,644');
      await serve();
    }
  }));

it('changes the key of an intact node without consent, and only once when repeated', () =>
  withDeployment(async ({ folder, serve, recover }) => {
    const first = await recover();
    expect(first.exitCode).toBe(0);
    expect(first.err).not.toContain('suspended');
    const files = filesIn(folder);
    expect(await recover()).toMatchObject({ exitCode: 0 });
    expect(filesIn(folder)).toEqual(files);
    await serve();
  }));

it('leaves the folder as it is without consent, in a dry run, and until it owns the archive', () =>
  withDeployment(async ({ folder, denied, serve, loseDisk, recover }) => {
    const files = filesIn(folder);
    loseDisk();
    expect((await recover()).err).toMatch(`${LOSSY} is required`);
    expect((await recover('--dry-run')).err).toMatch('nothing was changed');
    for (const method of ['GET', 'PUT']) {
      denied.add(method);
      expect((await recover(LOSSY)).exitCode).not.toBe(0);
      denied.clear();
    }
    expect(filesIn(folder)).toEqual(files);
    expect(await recover(LOSSY)).toMatchObject({ exitCode: 0 });
    await serve();
  }));

it.each(['missing', 'truncated'])('does not pass a rehearsal whose payloads are %s', (damage) =>
  withDeployment(async ({ loseDisk, recover }) => {
    loseDisk();
    const store = await openStore(ARCHIVE);
    for await (const name of store.list('payloads/')) {
      const { bytes, tag } = (await store.get(name))!;
      await (damage === 'missing' ? store.remove(name) : store.swap(name, bytes.subarray(0, 10), tag));
    }
    await store.close();
    const { err, exitCode } = await recover('--dry-run');
    expect([exitCode, err]).toEqual([2, expect.stringMatching(/Cut: size 1.*INCOMPLETE.*missing payloads/s)]);
    expect(await recover(LOSSY)).toMatchObject({ exitCode: 0 });
  }),
);

it('names the files that a saved folder lacks, in a rehearsal and before a recovery', () =>
  withDeployment(async ({ folder, loseDisk, recover }) => {
    loseDisk();
    for (const name of ['node/api_keys', 'proxy.env']) rmSync(join(folder, name));
    const files = filesIn(folder);
    expect(await recover('--dry-run')).toMatchObject({
      exitCode: 2,
      err: expect.stringMatching('lacks node/api_keys, proxy.env') as string,
    });
    expect(await recover(LOSSY)).toMatchObject({
      exitCode: 2,
      err: expect.stringMatching(/lacks node\/api_keys, which/) as string,
    });
    expect(filesIn(folder)).toEqual(files);
    writeFileSync(join(folder, 'node/api_keys'), 'admin admin 12');
    expect(await recover(LOSSY)).toMatchObject({
      err: expect.stringMatching(/api_keys.*saved folder/s) as string,
    });
  }));

it('passes no rehearsal that has read the data directory, and says what a recovery would do', () =>
  withDeployment(async ({ data, recover }) => {
    const { err, exitCode } = await recover('--dry-run');
    expect([exitCode, err]).toEqual([2, expect.stringContaining(`Source: the data directory ${data}`)]);
    expect(err).toMatch(/Cut: size 1.*would continue as.*INCOMPLETE.*the archive was not tested/s);

    await recover();
    expect(await recover('--dry-run')).toMatchObject({
      exitCode: 2,
      err: expect.stringMatching('nothing was tested') as string,
    });
  }));

it("refuses another --path than the node's, except in a rehearsal", () =>
  withDeployment(async ({ data, recover }) => {
    expect(await recover(LOSSY, '--path', `${data}.other`)).toMatchObject({ exitCode: 64 });
    expect(await recover('--path', data)).toMatchObject({ exitCode: 0 });
  }));

it('asks for the saved copy of a truncated standby key', () =>
  withDeployment(async ({ folder, recover }) => {
    const [name] = readdirSync(join(folder, 'offline'));
    truncateSync(join(folder, 'offline', name!), 60);
    expect((await recover()).err).toMatch('Copy the subfolder offline back');
  }));

it.each(['log_key.pem', 'log_key.pem.pub'])('resumes after it could not install %s', (name) =>
  withDeployment(async ({ folder, serve, loseDisk, recover, trust }) => {
    const { next } = trust();
    const obstacle = join(folder, 'node', name);
    loseDisk();
    rmSync(obstacle);
    mkdirSync(obstacle);
    expect(await recover(LOSSY).catch(() => ({}))).not.toMatchObject({ exitCode: 0 });
    rmSync(obstacle, { recursive: true });
    expect(await recover(LOSSY)).toMatchObject({ exitCode: 0 });
    expect(trust().log).toEqual(next);
    await serve();
  }),
);

it('asks for the standby key, and takes another key if that is lost', () =>
  withDeployment(async ({ cluster, folder, serve, loseDisk, recover, trust }) => {
    loseDisk();
    rmSync(join(folder, 'offline'), { recursive: true });
    expect((await recover(LOSSY)).err).toMatch(/standby key .* is missing.*Copy .* back.*--private-key/s);
    expect(await recover(LOSSY, '-y', newKey(cluster).logKeyPath)).toMatchObject({ exitCode: 0 });
    expect(trust()).toMatchObject({ log: { name: 'log/2' }, next: { name: 'log/3' } });
    await serve();
  }));

it.each(['the newest trust file', 'the trust file from before a recovery'])(
  'leads from the loss of the disk and every copy of the folder to the same log, with %s',
  (which) =>
    withDeployment(async ({ cluster, folder, data, serve, loseDisk, recover, trust }) => {
      const kept = join(cluster.path, 'trust.txt');
      cpSync(join(folder, 'trust/trust.txt'), kept);
      if (which.includes('before')) await recover().then(serve);
      loseDisk();
      rmSync(folder, { recursive: true });
      expect((await recover(LOSSY)).err).toMatch(/generate deployment with --continue/);
      expect((await generate(folder)).err).toMatch(/already holds a log.*--continue/s);
      const foreign = await generate(folder, { continue: `${newKey(cluster).logKeyPath}.pub` });
      expect([foreign.err, existsSync(folder)]).toEqual([
        expect.stringMatching('no key of this trust'),
        false,
      ]);

      const { out } = await generate(folder, { continue: kept });
      appendFileSync(join(folder, 'node.env'), `QED_PATH='${data}'\n`);
      expect(readdirSync(join(folder, 'node'))).toEqual(['api_keys']);
      expect(await runQed(/Run qed (.*?),/.exec(out)![1]!.split(' '))).toMatchObject({ exitCode: 0 });
      expect([trust().log.name, trust().next?.name].join()).toBe(
        'audit.example.org/audit/3,audit.example.org/audit/4',
      );
      await serve();
    }),
);

it('names the file of an access key that the bucket refuses, whichever the shell has', () =>
  withDeployment(async ({ folder, serve, loseDisk, recover }) => {
    const settings = join(folder, 'node.env');
    appendFileSync(settings, "AWS_ACCESS_KEY_ID='retired'\n");
    loseDisk();
    expect((await recover(LOSSY)).err).toContain(`not your shell's, so put a new one into ${settings}`);
    appendFileSync(settings, "AWS_ACCESS_KEY_ID='writer'\n");
    expect(await recover(LOSSY)).toMatchObject({ exitCode: 0 });
    await serve();
  }));

it('says how to stop a node that is still running', () =>
  withDeployment(async ({ cluster, folder, recover }) => {
    const archive = { store: await openStore(ARCHIVE), everyMs: 20 };
    const soleWriter = { recoverCommand: 'recover' };
    const logKeyPath = join(folder, 'node/log_key.pem');
    const server = await cluster.start('a', { logKeyPath, archive, soleWriter });
    expect((await recover()).err).toMatch(/is in use.*docker compose stop.*only --dry-run takes/s);
    await cluster.stopGracefully(server);
    expect(await recover()).toMatchObject({ exitCode: 0 });
  }));

it('names the file that lacks the secret of the access key', () =>
  withDeployment(async ({ folder, loseDisk, recover }) => {
    const settings = join(folder, 'node.env');
    appendFileSync(settings, "AWS_SECRET_ACCESS_KEY=''\nAWS_EC2_METADATA_DISABLED='true'\n");
    loseDisk();
    expect((await recover(LOSSY)).err).toContain(`put a new one into ${settings}`);
  }));

it("leads from a mistyped --from to the folder's archive, before any procedure for a lost one", () =>
  withDeployment(async ({ cluster, loseDisk, recover }) => {
    loseDisk();
    const { err } = await recover(LOSSY, '--from', join(cluster.path, 'mistyped'));
    expect(err).toMatch(/without --from, .* QED_ARCHIVE in .*archive\.env; .*only if .* both lost/s);
    expect(await recover(LOSSY)).toMatchObject({ exitCode: 0 });
  }));

it("leads from the node's own signing key to a new one, without a flag that it refuses", () =>
  withDeployment(async ({ folder, recover }) => {
    const { err } = await recover('-y', join(folder, 'node/log_key.pem'));
    expect(err).toMatch(/cannot be reused.*-o FILE, and pass it as --private-key.*offline/s);
  }));

it('refuses the spent standby key of a copy that is out of date', () =>
  withDeployment(async ({ cluster, folder, serve, loseDisk, recover }) => {
    cpSync(folder, `${folder}.saved`, { recursive: true });
    await recover();
    await serve();
    loseDisk();
    rmSync(folder, { recursive: true });
    cpSync(`${folder}.saved`, folder, { recursive: true });
    expect((await recover(LOSSY)).err).toMatch(/cannot be reused.*-o FILE.*offline/s);
    expect(await recover(LOSSY, '-y', newKey(cluster).logKeyPath)).toMatchObject({ exitCode: 0 });
    await serve();
  }));

it('sets damaged data aside, instead of continuing in a directory that no service uses', () =>
  withDeployment(async ({ data, serve, recover }) => {
    writeFileSync(join(data, 'db/CURRENT'), 'damaged');
    expect((await recover()).err).toMatch(`${LOSSY} is required`);
    expect((await recover(LOSSY)).err).toMatch('old data is in');
    expect(existsSync(`${data}-recovered`)).toBe(false);
    await serve();
  }));

it('recovers from a backup that is older than the last change of the key', () =>
  withDeployment(async ({ folder, data, loseDisk, recover, trust }) => {
    const backup = `${data}.backup`;
    await runQed([
      'archive',
      'copy',
      '--from',
      ARCHIVE,
      '--to',
      backup,
      '--trust',
      `${folder}/trust/trust.txt`,
    ]);
    await recover();
    loseDisk();
    appendFileSync(join(folder, 'archive.env'), "QED_ARCHIVE='s3://audit/new'\n");
    expect(await recover(LOSSY, '--from', backup)).toMatchObject({ exitCode: 0 });
    expect(trust().past.map(({ size }) => size)).toEqual([1, 1]);
  }));

it('leads from a new log, which a plain node has begun after the loss of the disk and the bucket, back to the backup', () =>
  withDeployment(async ({ cluster, folder, data, loseDisk, recover }) => {
    const backup = `${data}.backup`;
    const moveArchive = (to: string) => appendFileSync(join(folder, 'archive.env'), `QED_ARCHIVE='${to}'\n`);
    await runQed([
      'archive',
      'copy',
      '--from',
      ARCHIVE,
      '--to',
      backup,
      '--trust',
      `${folder}/trust/trust.txt`,
    ]);
    loseDisk();
    moveArchive('s3://audit/emptied');
    const archive = { store: await openStore('s3://audit/emptied'), everyMs: 20 };
    const server = await cluster.start('a', { logKeyPath: join(folder, 'node/log_key.pem'), archive });
    await add(server, 'another history');
    await cluster.stopGracefully(server);

    expect((await recover(LOSSY, '--from', backup)).err).toMatch(
      /new location.*QED_ARCHIVE in .*archive\.env/s,
    );
    moveArchive('s3://audit/new');
    expect(await recover(LOSSY, '--from', backup)).toMatchObject({ exitCode: 0 });
  }));

it('names the other secrets to replace after a theft', () =>
  withDeployment(async ({ recover, trust }) => {
    expect((await recover('--revoke')).err).toMatch('Replace the API keys');
    expect(trust().past).toMatchObject([{ isRevoked: true }]);
  }));
