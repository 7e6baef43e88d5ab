// Regenerates the JSON blocks of the example in docs/reference/spec.md.
import { readFileSync, writeFileSync } from 'node:fs';
import { addSignatures } from '../../src/core/crypto/note.ts';
import { signedLog, witness } from '../fixtures/signed-log.ts';
import { digestOf } from '../reference/balloon.ts';

export function writeSpecExample(): void {
  const log = signedLog([[digestOf('a')], [digestOf('b'), digestOf('c')]]);
  const membership = log.membership(digestOf('b'));
  const head = { origin: log.trust.log.name, size: 3, root: log.snapshots[1]!.historyDigest };
  const { signedSnapshot } = membership;
  signedSnapshot.checkpoint = addSignatures(
    signedSnapshot.checkpoint,
    witness(3).cosign(head, 1_700_000_003),
  );
  const blocks: Record<string, unknown> = {
    membership,
    absence: { ...log.membership(digestOf('z')), signedSnapshot: undefined },
    signedSnapshot: log.signedSnapshot(0),
    incremental: log.incremental(0, 2),
  };
  const page = new URL('../../docs/reference/spec.md', import.meta.url);
  const fill = (block: string, name: string) =>
    name in blocks ? `\`\`\`json ${name}\n${JSON.stringify(blocks[name], null, 2)}\n\`\`\`` : block;
  writeFileSync(page, readFileSync(page, 'utf8').replace(/^```json (\w+)\n.*?^```$/gms, fill));
}
