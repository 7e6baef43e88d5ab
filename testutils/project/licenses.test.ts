// The build collects a complete notice for each bundled package, or fails.
import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { withTempDir } from '../fixtures/temp.ts';

const ROOT = join(import.meta.dirname, '..', '..');
const read = (path: string) => readFileSync(join(ROOT, path), 'utf8').trim();
const MIT = read('scripts/licenses/mit.txt');
const APACHE = read('LICENSE');
const COPYRIGHT = 'Copyright (c) 2020 Ada';

/** Calls a function of the build in its own process. Returns the result, or throws the error. */
function call(file: string, name: string, ...args: unknown[]): string {
  const program = `import { readFileSync } from 'node:fs';
    import { ${name} } from './scripts/licenses/${file}';
    process.stdout.write(${name}(...JSON.parse(readFileSync(0, 'utf8'))));`;
  const options = { cwd: ROOT, input: JSON.stringify(args), encoding: 'utf8' } as const;
  const { status, stdout, stderr } = spawnSync(
    process.execPath,
    ['--input-type=module', '-e', program],
    options,
  );
  if (status !== 0) throw new Error(/^Error: .*/m.exec(stderr)?.[0] ?? stderr);
  return stdout;
}

/** The notices for a bundle of `lib/inner/index.js`, from a package with these files. */
function noticesOf(license: string, files: Readonly<Record<string, string>>): Promise<string> {
  return withTempDir((root) => {
    const manifest = JSON.stringify({ name: 'sample', license });
    for (const [name, text] of Object.entries({
      ...files,
      'package.json': manifest,
      'lib/inner/index.js': '',
    })) {
      const path = join(root, 'node_modules/sample', name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, text);
    }
    const inputs = ['src/own.ts', 'node_modules/sample/lib/inner/index.js'];
    return Promise.resolve(call('bundled.js', 'bundledLicenses', inputs, { root }));
  });
}

it.each([
  ['pg-types', 'Copyright (c) 2014 Brian M. Carlson'],
  ['pgpass', 'Copyright (c) 2013-2016 Hannes Hörl'],
  ['abstract-logging', 'Copyright (c) James Sumners'],
])('has the copyright line and permission text of %s, which has no licence file', (name, copyright) => {
  const notice = call('bundled.js', 'bundledLicenses', [`node_modules/${name}/index.js`]);
  expect(notice).toContain(copyright);
  expect(notice).toContain('Permission is hereby granted');
});

it.each([
  ['only the name of its licence', 'MIT', {}],
  ['no copyright line', 'MIT', { LICENSE: MIT }],
  ['no permission text', 'MIT', { 'README.md': `## License\n\n${COPYRIGHT}\n\nMIT` }],
  ['an unknown licence', 'Custom', { LICENSE: `${COPYRIGHT}\n\nAsk before you copy this.` }],
  ['a second licence without its text', 'Apache-2.0 AND MIT', {}],
])('refuses a package with %s', (_name, license, files) =>
  expect(noticesOf(license, files)).rejects.toThrow('cannot bundle sample'),
);

it('adds the Apache License to a package that only refers to it', async () => {
  const notices = await noticesOf('Apache-2.0 OR MIT', { NOTICE: COPYRIGHT });
  for (const text of [COPYRIGHT, APACHE]) expect(notices).toContain(`sample\n\n${text}`);
});

it('includes the licence of a subfolder only if the bundle has code from there', async () => {
  const files = { LICENSE: `${COPYRIGHT}\n\n${MIT}`, 'lib/LICENSE': 'By Bo', 'other/LICENSE': 'By Cy' };
  const notices = await noticesOf('MIT', files);
  expect(notices).toContain('By Bo');
  expect(notices).not.toContain('By Cy');
});

describe('Swagger UI', () => {
  const collected = read('scripts/licenses/swagger-ui.txt');
  const notices = (text: string) => call('swagger-ui.js', 'swaggerUiLicenses', text);

  it('has its own notice, and those of the packages in its script and style sheet', () => {
    const lines = notices(collected).split('\n');
    const inside = ['react', 'ramda', 'tachyons-sass'].map((name) => `${name} (in Swagger UI)`);
    expect(lines).toEqual(expect.arrayContaining(['swagger-ui-dist', ...inside]));
  });

  it('is refused if a notice is missing, or was collected for another version', () => {
    expect(() => notices(collected.replace('ramda (in Swagger UI)\n', ''))).toThrow('lacks ramda.');
    expect(() => notices(collected.replace(/\d+/, '0'))).toThrow('is for another version');
  });
});
