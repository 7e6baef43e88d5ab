// The examples in the editor's tooltips compile against the built declarations, so that a renamed
// method or option cannot survive in one.
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../fixtures/temp.ts';
import { readSources, ROOT } from './sources.ts';

const built = (path: string): string => JSON.stringify(join(ROOT, 'dist/src', path));

/** The names that an example may use without declaring them. */
const PRELUDE = `
  import { readFile } from 'node:fs/promises';
  import { createGateway, openLog } from ${built('index.js')};
  import { createClient, createGatewayClient, describeNotChecked, verifyFile } from ${built('client/index.js')};
  import type { Client, ClientVerdict } from ${built('client/index.js')};
  import { mountViewer, type MountedViewer, type ViewerOptions } from ${built('client/viewer/mount.js')};
  declare const log: Client, verdict: ClientVerdict, result: { verdict: ClientVerdict };
  declare const apiKey: string, url: string, vkey: string, element: HTMLElement, viewer: MountedViewer;`;

/** An example ends with its comment. */
function examplesIn(source: string): string[] {
  return source
    .split('* @example\n')
    .slice(1)
    .map((rest) => rest.slice(0, rest.indexOf('*/')).replace(/^ *\* /gm, ''));
}

/** An example is a list of statements, or one option of the viewer. */
function programOf(example: string): string {
  const isOption = /^\w+:/.test(example);
  return isOption
    ? `${PRELUDE}\nconst options: Partial<ViewerOptions> = { ${example} };`
    : `${PRELUDE}\n{ ${example} }`;
}

it('compiles every example of the public API', () =>
  withTempDir((directory) => {
    const files: string[] = [];
    for (const [path, source] of readSources()) {
      if (!path.startsWith('src/')) continue;
      for (const [at, example] of examplesIn(source).entries()) {
        const file = `${path.replaceAll('/', '-')}-${at}.mts`;
        writeFileSync(join(directory, file), programOf(example));
        files.push(file);
      }
    }
    expect(files.length).toBeGreaterThan(20);
    const options = '--noEmit --strict --skipLibCheck --target es2022 --module nodenext --types node';
    const tsc = join(ROOT, 'node_modules/typescript/bin/tsc');
    const args = [tsc, ...options.split(' '), '--typeRoots', join(ROOT, 'node_modules/@types'), ...files];
    const { status, stdout } = spawnSync(process.execPath, args, { cwd: directory, encoding: 'utf8' });
    expect({ status, stdout }).toEqual({ status: 0, stdout: '' });
    return Promise.resolve();
  }));
