// Runs docs/tutorials/import.md as written, apart from the ports.
import { existsSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { freePort, withTempDir } from '../fixtures/temp.ts';
import { findProgram } from './harness/find-program.ts';
import { readTutorial, runTutorial } from './harness/tutorial.ts';
import { itUnless, optional } from '../fixtures/prerequisites.ts';

const SAMPLE = fileURLToPath(new URL('../../../shared/data/cloudtrail.ndjson', import.meta.url));
/** The last command never ends, so it runs in the background until it has delivered. */
const AWAIT_FEED = ' &\nuntil [ -e delivered ] && [ -s siem.cursor ]; do kill -0 $!; sleep 0.2; done';

const itWithSample = itUnless(
  existsSync(SAMPLE) ? !findProgram('curl') && 'there is no curl' : optional('there is no CloudTrail sample'),
);

itWithSample('runs the ingestion tutorial as written', () =>
  withTempDir(async (cwd) => {
    symlinkSync(SAMPLE, join(cwd, 'cloudtrail.ndjson'));
    writeFileSync(
      join(cwd, 'more.ndjson'),
      '{"eventID":"more-1","errorCode":"AccessDenied"}\n{"eventID":"more-2","errorCode":"AccessDenied"}\n',
    );
    const port = await freePort();
    let received = '';
    const siem = createServer((request, response) => {
      request.on('data', (part: Buffer) => (received += part.toString()));
      request.on('end', () => {
        if (received.includes('more-2')) writeFileSync(join(cwd, 'delivered'), '');
        response.end();
      });
    }).listen(port, '127.0.0.1');

    const commands = readTutorial('import.md').replace(':9999', `:${port}`) + AWAIT_FEED;
    const { stdout } = await runTutorial(cwd, commands).finally(() => siem.close());

    expect(stdout).toMatch(/^58\n105\n286\n892 +ec2\.amazonaws\.com$.*^6\n1112$/ms);
    expect(
      readFileSync(join(cwd, 'benjamin.csv'), 'utf8').match(/^.*""userName"":""benjamin"".*$/gm),
    ).toHaveLength(105);
    expect(received).toMatch(/more-1.*\n.*more-2/);
  }),
);
