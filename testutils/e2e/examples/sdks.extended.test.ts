// Follows examples/sdks/README.md: the programs of all three SDKs must print what the page shows.
import { readFileSync, symlinkSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { itUnless } from '../../fixtures/prerequisites.ts';
import { withTempDir } from '../../fixtures/temp.ts';
import { ROOT } from '../../project/sources.ts';
import { killSdkCommands, runSdkCommand, sdks } from '../harness/sdks.ts';
import { runTutorial } from '../harness/tutorial.ts';
import { copyExample, isClientBuilt } from './install-example.ts';

/** With a cold build cache, Go first compiles its standard library. */
const TIMEOUT_MS = 900_000;

const read = (name: string): string => readFileSync(join(ROOT, 'examples/sdks', name), 'utf8');

const blockOf = (language: string): string =>
  read('README.md').split(`\`\`\`${language}\n`)[1]!.split('```')[0]!;

/** The comments that begin the steps of a program. Its first line names its language. */
const stepsOf = (name: string): string[] =>
  Array.from(read(name).matchAll(/\n\t?(?:\/\/|#) (.*)/g), ([, comment]) => comment!);

const missing = isClientBuilt
  ? sdks.find((sdk) => sdk.missing !== undefined)?.missing
  : 'there is no dist; run npm run build';

afterAll(killSdkCommands);

it('takes the same steps in each language', () => {
  expect(stepsOf('tour.js')).not.toEqual([]);
  expect(stepsOf('tour.go')).toEqual(stepsOf('tour.js'));
  expect(stepsOf('tour.py')).toEqual(stepsOf('tour.js'));
});

itUnless(missing)(
  'prints the same output in each language',
  () =>
    withTempDir(async (root) => {
      symlinkSync(join(ROOT, 'sdk'), join(root, 'sdk'));
      const cwd = copyExample('sdks', join(root, 'examples'));
      // The page's shell has an empty home directory, without Go's cache or Python's packages.
      await runSdkCommand('go', ['build', '-o', 'tour', '.'], cwd, {});
      // The trust file is that of a log in production, with a standby key.
      const programs = `
        qed generate keypair --origin example.org/standby -o standby.pem
        printf 'log %s\\nnext %s\\nquorum none\\n' $(cat $QED_TRUST standby.pem.pub) > trust.txt
        export QED_TRUST=trust.txt
        node tour.js > js.txt
        ./tour > go.txt
        HOME='${homedir()}' PYTHONPATH=../../sdk/python python3 -B tour.py > py.txt`;
      await runTutorial(cwd, blockOf('bash') + programs);
      for (const name of ['js.txt', 'go.txt', 'py.txt']) {
        const output = readFileSync(join(cwd, name), 'utf8');
        expect({ name, output }).toEqual({ name, output: blockOf('text') });
      }
    }),
  TIMEOUT_MS,
);
