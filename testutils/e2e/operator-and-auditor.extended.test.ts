// Runs the operator's and the auditor's walk-through as written, apart from the ports.
import { itUnless } from '../fixtures/prerequisites.ts';
import { findProgram } from './harness/find-program.ts';
import { runWalkThrough } from './harness/walk-through.ts';

const itWithCurl = itUnless(findProgram('curl') === undefined && 'install curl');

itWithCurl('an operator replaces a node, and recovers from total loss', async () => {
  const stdout = await runWalkThrough('operator.md', {
    before: 'export QED_MGMT_ADDR=127.0.0.1:8700 QED_MGMT_ENDPOINT=127.0.0.1:8700',
    after: `
      kill $!; wait $!
      qed audit archive --trust trust.txt --report audit.html
      echo "matches: $(qed search payment --from archive --trust trust.txt --count)"`,
  });
  expect(stdout).toContain('matches: 2\n');
});

it('an auditor verifies an archive, and detects a rollback and a deletion', async () => {
  const stdout = await runWalkThrough('auditor.md', { after: 'cat audit.html alice.html' });
  expect(stdout).toMatch(/Stated reason.*request 31.*alice pays invoice 17/s);
});
