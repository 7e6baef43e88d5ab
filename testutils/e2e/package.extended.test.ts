// The published package must work with only the dependencies that its generated manifest lists.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { z } from 'zod';
import { freePort, withTempDir } from '../fixtures/temp.ts';
import { found } from '../fixtures/wait-until.ts';
import { ROOT } from '../project/sources.ts';
import { withProcesses } from './harness/processes.ts';

const manifestSchema = z.object({
  bin: z.object({ qed: z.string() }),
  dependencies: z.record(z.string(), z.string()),
});

const nodeIn = (cwd: string, ...args: string[]) => promisify(execFile)(process.execPath, args, { cwd });

/** Runs the work in a project that has the package and its listed dependencies. */
function withPackage(work: (cwd: string, command: string) => Promise<void>): Promise<void> {
  return withTempDir(async (cwd) => {
    await nodeIn(cwd, join(ROOT, 'scripts/package.js'), join(cwd, 'node_modules'));
    const installed = join(cwd, 'node_modules/qed');
    const { bin, dependencies } = manifestSchema.parse(
      JSON.parse(readFileSync(join(installed, 'package.json'), 'utf8')),
    );
    expect(Object.keys(dependencies).filter((name) => /libp2p|x509|fastify|yargs/.test(name))).toEqual([]);
    // Indirect dependencies are pinned too.
    expect(dependencies['abstract-level']).toMatch(/^\d+\.\d+\.\d+$/);
    for (const name of Object.keys(dependencies)) {
      const link = join(cwd, 'node_modules', name);
      mkdirSync(dirname(link), { recursive: true });
      symlinkSync(join(ROOT, 'node_modules', name), link);
    }
    await work(cwd, join(installed, bin.qed));
  });
}

/** Prints each event once it is acknowledged. */
const APPENDER = `
  import { openLog } from 'qed';
  const log = await openLog({ path: 'data' });
  for (let n = 0; ; n++) console.log(await log.add('event ' + n, { labels: ['all'] }).then(() => 'event ' + n));`;
const READER = `
  import { openLog } from 'qed';
  const log = await openLog({ path: 'data' });
  for await (const { text, verified } of log.findByLabel('all', { order: 'asc' })) if (verified) console.log(text);
  await log.close();`;
const IMPORTER = `
  import { QedError } from 'qed';
  import * as client from 'qed/client';
  if (client.QedError !== QedError) throw new Error('the exports have different error classes');`;

it('runs the program of the embedding guide twice on one directory', () =>
  withPackage(async (cwd) => {
    const guide = readFileSync(join(ROOT, 'docs/guides/embedding.md'), 'utf8');
    writeFileSync(join(cwd, 'guide.mjs'), /^```js\n(.*?)^```$/ms.exec(guide)![1]!);
    expect(await nodeIn(cwd, 'guide.mjs')).toEqual({
      stdout: 'logged as version 0\n0 alice pays bob 10\nin the log: true\n',
      stderr: '',
    });
    expect((await nodeIn(cwd, 'guide.mjs')).stdout).toContain('1 alice pays bob 10\n0 alice pays bob 10\n');
  }));

it('runs the test of the embedding guide under the default configuration of Jest', () =>
  withPackage(async (cwd) => {
    const guide = readFileSync(join(ROOT, 'docs/guides/embedding.md'), 'utf8');
    const test = /^## Test an application.*?^```js\n(.*?)^```$/ms.exec(guide)![1]!;
    writeFileSync(join(cwd, 'package.json'), '{}');
    writeFileSync(join(cwd, 'app.test.js'), `${test}require('qed/client'); jest.useFakeTimers();`);
    const jest = join(ROOT, 'node_modules/jest/bin/jest.js');
    const { stderr } = await nodeIn(cwd, jest, '--cacheDirectory', join(cwd, 'cache'), '--testTimeout=30000');
    expect(stderr).toContain('1 passed');
  }));

it('lets a bundler follow the import of the client', () =>
  withPackage(async (cwd) => {
    const contents = "import { createClient } from 'qed/client'; console.log(typeof createClient);";
    const outfile = join(cwd, 'out/app.mjs');
    await build({
      stdin: { contents, resolveDir: cwd },
      bundle: true,
      platform: 'node',
      format: 'esm',
      outfile,
    });
    expect((await nodeIn(cwd, outfile)).stdout).toBe('function\n');
  }));

it('keeps the acknowledged events of an embedded log through kill -9', () =>
  withPackage(async (cwd) => {
    const child = spawn(process.execPath, ['--input-type=module', '-e', APPENDER], {
      cwd,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const acknowledged: string[] = [];
    createInterface({ input: child.stdout }).on('line', (line) => {
      if (acknowledged.push(line) === 50) child.kill('SIGKILL');
    });
    expect(await once(child, 'close')).toEqual([null, 'SIGKILL']);
    const { stdout } = await nodeIn(cwd, '--input-type=module', '-e', READER);
    expect(stdout.split('\n').slice(0, acknowledged.length)).toEqual(acknowledged);
  }));

it('includes the PostgreSQL driver of the relay', () =>
  withPackage((_cwd, script) =>
    withProcesses(async (processes) => {
      const env = { DATABASE_URL: `postgres://relay@127.0.0.1:${await freePort()}/shop` };
      const relay = processes.start('relay -k key -e http://127.0.0.1:1 --metrics-addr 127.0.0.1:0', {
        script,
        env,
      });
      expect(await relay.waitForOutput(/qed\.outbox: (\w+ \w+)/)).toEqual(['connection refused']);
    }),
  ));

it('loads every export and starts a server without the bundled dependencies', () =>
  withPackage(async (cwd, command) => {
    await nodeIn(cwd, '--input-type=module', '-e', IMPORTER);

    const address = `127.0.0.1:${await freePort()}`;
    const server = spawn(command, ['start', '--http-addr', address], {
      cwd,
      stdio: 'ignore',
    });
    const closed = once(server, 'close');
    try {
      await found('the server serves /docs', async () => {
        const response = await fetch(`http://${address}/docs`).catch(() => undefined);
        return response?.ok ? response.text() : undefined;
      });
      expect(await (await fetch(`http://${address}/verifier.html`)).text()).toContain('offline verifier');
    } finally {
      server.kill('SIGKILL');
      await closed;
    }
  }));
