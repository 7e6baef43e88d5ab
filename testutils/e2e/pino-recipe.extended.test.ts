// Runs the pino section of the ingestion guide as written.
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withTestServer } from '../fixtures/test-server.ts';
import { ROOT } from '../project/sources.ts';
import { runTutorial } from './harness/tutorial.ts';

it('logs and labels the lines of a pino application', () =>
  withTestServer(async ({ url, directory }) => {
    const guide = readFileSync(join(ROOT, 'docs/guides/ingestion.md'), 'utf8');
    const [, program, commands] = /^### pino$.*?^```js\n(.*?)^```$.*?^```bash\n(.*?)^```$/ms.exec(guide)!;
    writeFileSync(join(directory, 'app.mjs'), `console.log('not JSON');\n${program!}`);
    symlinkSync(join(ROOT, 'node_modules'), join(directory, 'node_modules'));
    const { stdout } = await runTutorial(directory, `export QED_ENDPOINT=${url}\n${commands!}`);
    expect(stdout).toMatch(/"user":"alice","account":42,"msg":"paid"}\n/);
  }));
