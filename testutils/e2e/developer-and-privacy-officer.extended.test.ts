// Runs docs/tutorials/developer.md and privacy-officer.md, and compares the output that they show.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { itUnless } from '../fixtures/prerequisites.ts';
import { ROOT } from '../project/sources.ts';
import { isClientBuilt } from './examples/install-example.ts';
import { runWalkThrough } from './harness/walk-through.ts';

itUnless(!isClientBuilt && 'there is no dist; run npm run build')('adds an audit trail', async () => {
  const page = readFileSync(join(ROOT, 'docs/tutorials/developer.md'), 'utf8');
  const program = Array.from(page.matchAll(/^```js\n(.*?)^```$/gms), ([, block]) => block).join('');
  const before = `
    mkdir node_modules
    ln -s '${join(ROOT, 'dist/qed-client')}' node_modules/
    cat > app.mjs <<'END'\n${program}END`;
  await runWalkThrough('developer.md', { before });
});

it("exports and erases one person's events, and keeps those of others", async () => {
  const after = 'echo "exported: $(grep -c Carol alice.csv), kept: $(qed search Carol --count)"';
  expect(await runWalkThrough('privacy-officer.md', { after })).toContain('exported: 0, kept: 1');
});
