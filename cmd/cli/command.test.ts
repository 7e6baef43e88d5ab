import { type VerdictStatus } from '../../src/core/base/verdict.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { reportVerdict } from '../client/print.ts';
import { type CommandNode } from './command.ts';

/** Prints a payload that imitates a verdict, and then the real verdict. */
function commandWith(status: VerdictStatus): CommandNode {
  return {
    command: 'run',
    describe: '',
    run(_flags, context) {
      context.out('Verify: OK');
      const verdict = { status, checks: [], notChecked: [] };
      reportVerdict(verdict, { headline: '1 match' }, { verbose: false, trust: 'trust.txt' }, context);
    },
  };
}

describe.each([
  ['verified', 'OK', 32],
  ['partial', 'PARTIAL', 94],
  ['incomplete', 'INCOMPLETE (could not verify)', 33],
  ['failed', 'FAILED', 31],
] as const)('the verdict %s', (status, words, colour) => {
  it('has its own colour on a terminal, which a payload cannot get', async () => {
    const hasColours = { out: true, err: true };
    expect(await runCommand(commandWith(status), ['run'], { hasColours })).toMatchObject({
      out: 'Verify: OK\n',
      err: `\x1b[1;${colour}mVerify: ${words}\x1b[0m: 1 match\n`,
    });
  });

  it('is plain text if its stream is redirected', async () => {
    const { err } = await runCommand(commandWith(status), ['run'], { hasColours: { out: true, err: false } });
    expect(err).toBe(`Verify: ${words}: 1 match\n`);
  });
});
