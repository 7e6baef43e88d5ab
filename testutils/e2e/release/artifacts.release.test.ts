// Follows docs/guides/release.md in a copy of the repository, and installs each artifact as a user
// would. npm and pip fetch the dependencies from their registries. The packages' behaviour is
// tested in package, client-package and sdks.extended.test.ts.
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync } from 'node:fs';
import { rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { describeUnless } from '../../fixtures/prerequisites.ts';
import { ROOT } from '../../project/sources.ts';
import { findProgram } from '../harness/find-program.ts';
import { qedProcesses } from '../harness/processes.ts';
import { killSdkCommands, runSdkCommand, sdks } from '../harness/sdks.ts';

/** GitHub allows no such owner, so these names are nobody's. */
const REPOSITORY = 'No_Such_Owner/Audit';
const MODULE = `github.com/${REPOSITORY}/sdk/go`;
const VERSION = '1.98.7';
const SLOW_MS = 600_000;

const NPM_ENV = {
  NODE_EXTRA_CA_CERTS: process.env['TEST_EXTRA_CA_CERTS'] ?? '',
  npm_config_audit: 'false',
};
/** The image has its own test. This writes its arguments in place of the image. */
const DOCKER = '#!/bin/bash\nfor word; do [[ $word != --output=* ]] || echo "$*" > "${word#*dest=}"; done\n';

const helm = findProgram('helm');
const missing = helm === undefined ? 'there is no helm' : sdks.find((sdk) => sdk.missing)?.missing;

describeUnless(missing)('a release', () => {
  const { start, killAll } = qedProcesses();
  let root: string;
  let clone: string;
  let files: string;
  let log: { url: string; vkey: string };

  async function run(cwd: string, command: string, env = {}): Promise<string> {
    const PATH = `${dirname(helm!)}:${process.env['PATH']}`;
    return (await runSdkCommand('bash', ['-ec', command], cwd, { PATH, ...NPM_ENV, ...env })).stdout;
  }
  const check = (tag: string, repository = REPOSITORY) =>
    run(clone, `node scripts/release/check.js ${tag} ${repository}`);
  const setNames = (repository: string) =>
    writeFileSync(
      join(clone, 'release.json'),
      JSON.stringify({ repository, registry: 'registry.example', scope: '' }),
    );

  function emptyDirectory(name: string): string {
    mkdirSync(join(root, name));
    return join(root, name);
  }

  /** The first program of a page, pointed at the installed server. */
  function programOf(page: string, language: string): string {
    const [, program] = new RegExp(`^\`{3}${language}\n(.*?)^\`{3}$`, 'ms').exec(page)!;
    return program!.replace('http://127.0.0.1:8800', log.url).replace('qed.local/…', log.vkey);
  }

  /** The command in a row of the installation guide, which expects the clone in ../qed. */
  function guideCommand(row: string): string {
    const lines = readFileSync(join(clone, 'docs/guides/install.md'), 'utf8').split('\n');
    return /`([^`]+)` \|$/.exec(lines.find((line) => line.startsWith('|') && line.includes(row))!)![1]!;
  }

  beforeAll(async () => {
    root = mkdtempSync(join(tmpdir(), 'qed-test-'));
    clone = emptyDirectory('qed');
    const sources = '.gitignore package.json package-lock.json LICENSE NOTICE README.md SECURITY.md';
    for (const name of `${sources} scripts sdk examples/sdks docs deploy src/client/README.md dist/bin dist/src dist/web dist/qed-client`.split(
      ' ',
    ))
      cpSync(join(ROOT, name), join(clone, name), { recursive: true });
    symlinkSync(join(ROOT, 'node_modules'), join(clone, 'node_modules'));
    writeFileSync(join(clone, 'CHANGELOG.md'), `## ${VERSION}\n`);
    await run(clone, `npm version ${VERSION} --no-git-tag-version`);
    // In place of a new build.
    await run(clone, `cd dist/qed-client && npm version ${VERSION} --no-git-tag-version`);
    files = join(clone, 'dist/release');
  }, SLOW_MS);
  afterAll(async () => {
    await killSdkCommands();
    await killAll();
    rmSync(root, { recursive: true, force: true });
  }, SLOW_MS);

  it('is refused until the owner has chosen names, but its packages can be built', async () => {
    setNames('');
    await expect(check(`v${VERSION}`)).rejects.toThrow('release.json does not name the repository');
    await run(clone, 'npm run sync-names && node scripts/release/build.js client');
    const manifest = await run(files, `tar -xOf qed-client-${VERSION}.tgz package/package.json`);
    expect(JSON.parse(manifest)).toMatchObject({ name: 'qed-client', private: true });
  });

  it('is refused for stale names, another version and another repository', async () => {
    setNames(REPOSITORY);
    await expect(check(`v${VERSION}`)).rejects.toThrow(/sdk\/go\/go\.mod.* is out of date/);
    await run(clone, 'npm run sync-names');
    await expect(check('v1.98.8')).rejects.toThrow('the tag v1.98.8 differs from the version');
    await expect(check(`v${VERSION}`, 'a/fork')).rejects.toThrow('does not name the repository a/fork');
    expect(await check(`v${VERSION}`)).toContain('image=registry.example/no_such_owner/audit\n');
  });

  it('fails to build if a tool is missing, and says what was not built', async () => {
    const build = runSdkCommand(process.execPath, ['scripts/release/build.js', 'chart', 'image'], clone, {
      PATH: emptyDirectory('no-tools'),
    });
    await expect(build).rejects.toThrow(
      'NOT BUILT  chart: helm is not installed\nNOT BUILT  image: Docker with Buildx is not installed\n',
    );
    expect(readdirSync(files)).toEqual(['SHA256SUMS']);
  });

  it(
    'has checksums, installation commands, and SBOMs that include bundled packages',
    async () => {
      const tools = emptyDirectory('tools');
      writeFileSync(join(tools, 'docker'), DOCKER, { mode: 0o755 });
      await run(clone, `PATH=${tools}:$PATH node scripts/release/build.js`);
      const image = `registry.example/no_such_owner/audit:${VERSION}`;
      expect(await run(files, `cat qed-image-${VERSION}.tar`)).toContain(`--tag=${image} `);
      const notes = await run(files, 'cat NOTES.md');
      for (const command of [`docker pull ${image}`, `go get ${MODULE}@v${VERSION}`])
        expect(notes).toContain(`\`${command}\``);
      expect((await run(files, 'sha256sum --check --strict SHA256SUMS')).match(/: OK/g)).toHaveLength(9);
      await run(files, 'grep " verifier.html$" SHA256SUMS && cmp verifier.html ../web/verifier.html');
      expect(notes).toContain(`/releases/download/v${VERSION}/verifier.html`);
      expect(await run(clone, 'cat docs/guides/keep-evidence.md')).toContain(
        `${REPOSITORY}/releases/latest/download/verifier.html`,
      );
      const sbom = z.object({ components: z.array(z.object({ name: z.string() })) });
      const [server, client] = ['qed', 'qed-client'].map((name) => {
        const text = readFileSync(join(files, `no_such_owner-${name}-${VERSION}.cdx.json`), 'utf8');
        return sbom.parse(JSON.parse(text)).components.map((component) => component.name);
      });
      expect(server).toEqual(expect.arrayContaining(['fastify', 'preact', 'abstract-level']));
      expect(server).not.toContain('jest');
      expect(client).toEqual(['@noble/ed25519', '@noble/hashes', '@noble/post-quantum']);
    },
    SLOW_MS,
  );

  it(
    'installs the server, which appends and verifies an event',
    async () => {
      const cwd = emptyDirectory('server');
      await run(cwd, guideCommand('The server'), { npm_config_prefix: cwd });
      const executable = join(cwd, 'bin/qed');
      expect(await run(cwd, 'bin/qed version')).toMatch(new RegExp(`^qed ${VERSION}\\+[0-9a-f]{10}\n$`));
      const listeners = ['http', 'mgmt', 'metrics', 'raft'].map((name) => `--${name}-addr 127.0.0.1:0`);
      const server = start(`start -p ${cwd}/data ${listeners.join(' ')} --gossip-addr off`, { executable });
      const [url, vkey] = await server.waitForOutput(/^ *api +(\S+)/m, /^ *vkey +(\S+)$/m);
      log = { url: url!, vkey: vkey! };
      const env = { HOME: cwd, QED_ENDPOINT: log.url, QED_TRUST: log.vkey };
      const output = await run(cwd, 'bin/qed add hello && bin/qed client membership --event hello 2>&1', env);
      expect(output).toMatch(/Exists: true[^]*Verify: OK/);
    },
    SLOW_MS,
  );

  it(
    'installs the embedded log, which appends and verifies an event',
    async () => {
      const cwd = emptyDirectory('embedded');
      writeFileSync(join(cwd, 'package.json'), '{}');
      await run(cwd, guideCommand('embedded log'));
      const guide = readFileSync(join(clone, 'docs/guides/embedding.md'), 'utf8');
      writeFileSync(join(cwd, 'main.mjs'), programOf(guide, 'js'));
      expect(await run(cwd, 'node main.mjs')).toMatch(/^logged as version 0\n[^]*in the log: true/);
    },
    SLOW_MS,
  );

  it.each([
    [
      'its own name',
      () => `npm install ${files}/*qed-client-*.tgz`,
      'node_modules/@no_such_owner/qed-client',
    ],
    ['the name in the guides', () => guideCommand('TypeScript'), '../qed/src/client'],
  ])('installs the client under %s, which appends and verifies an event', async (name, install, pages) => {
    const cwd = emptyDirectory(name.replaceAll(' ', '-'));
    writeFileSync(join(cwd, 'package.json'), '{}');
    await run(cwd, install(), { npm_config_offline: 'true' });
    writeFileSync(
      join(cwd, 'main.mjs'),
      programOf(readFileSync(join(cwd, pages, 'README.md'), 'utf8'), 'ts'),
    );
    expect(await run(cwd, 'node main.mjs')).toMatch(/^logged as version \d+\nin the log since version/);
  });

  it(
    'installs the wheel, which appends and verifies an event',
    async () => {
      const cwd = emptyDirectory('python');
      const wheel = join(files, `no_such_owner_qed_client-${VERSION}-py3-none-any.whl`);
      await run(cwd, `python3 -m venv --without-pip env && python3 -m pip --python env install ${wheel}`);
      const page = readFileSync(join(clone, 'sdk/python/README.md'), 'utf8');
      writeFileSync(join(cwd, 'main.py'), programOf(page, 'python'));
      expect(await run(cwd, 'env/bin/python -I main.py')).toMatch(/^logged as version [^]*proven count: 1/);
    },
    SLOW_MS,
  );

  it(
    'gets the Go module by its tag, which appends and verifies an event',
    async () => {
      const tag = /^goTag=(.*)$/m.exec(await check(`v${VERSION}`))![1]!;
      const cwd = emptyDirectory('go');
      // Git serves the copy in place of GitHub.
      const config = `[url "file://${clone}"]\ninsteadOf = https://github.com/${REPOSITORY}\n`;
      writeFileSync(join(root, 'gitconfig'), `${config}[user]\nname = test\nemail = test@example.org\n`);
      const env = {
        GIT_CONFIG_GLOBAL: join(root, 'gitconfig'),
        GIT_ALLOW_PROTOCOL: 'file',
        GOPRIVATE: 'github.com',
        GOMODCACHE: join(root, 'modules'),
      };
      await run(clone, `git init && git add LICENSE sdk && git commit -m release && git tag ${tag}`, env);
      await run(cwd, `go mod init program && go get -modcacherw ${MODULE}@v${VERSION}`, env);
      writeFileSync(
        join(cwd, 'main.go'),
        programOf(readFileSync(join(clone, 'sdk/go/README.md'), 'utf8'), 'go'),
      );
      expect(await run(cwd, 'go run .', env)).toMatch(/^logged as version [^]*\d+ events up to version/);
    },
    SLOW_MS,
  );

  it('renders the chart with the image of the release', async () => {
    const cwd = emptyDirectory('chart');
    const chart = `${files}/qed-chart-${VERSION}.tgz --set origin=example.org/audit,trust=v`;
    expect(await run(cwd, `helm lint --strict ${chart}`)).toContain('0 chart(s) failed');
    const images = (await run(cwd, `helm template qed ${chart}`)).match(/(?<=image: ).*/g);
    expect(new Set(images)).toEqual(new Set([`"registry.example/no_such_owner/audit:${VERSION}"`]));
  });
});
