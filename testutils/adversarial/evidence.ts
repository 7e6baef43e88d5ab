// Builds evidence from genuine responses and edits each field. None of it may convict the log.
import { writeFileSync } from 'node:fs';
import { inconsistent, splitView } from '../../src/core/verify/evidence/evidence.ts';
import { decodeJson, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { createLogSigner } from '../../src/core/crypto/signer.ts';
import { qed } from './command-scenarios.ts';
import { documentEdits } from './edits.ts';
import { logKeyOf, NOW } from './logs.ts';
import { createProxy } from './proxy.ts';
import { digestOf } from './scenario.ts';
import { clientOf } from './sdk-scenarios.ts';
import { createSelection } from './selection.ts';
import { convicts, createRun, isRejection, type Environment, type Violation } from './sweep.ts';

const encode = (json: unknown): Uint8Array => encodeUtf8(JSON.stringify(json));

export async function sweepEvidence(environment: Environment): Promise<Violation[]> {
  const { context } = createRun(environment, {}, 'key');
  const { network } = createProxy(environment.logs.older, new Map(), NOW);
  const before = await clientOf({ ...context, network }).membership('deposit');
  const after = await clientOf(context).membership('deposit');
  const old = before.signedSnapshot;
  const last = after.signedSnapshot;
  const { proof } = await clientOf(context).incremental(old.snapshot.version, last.snapshot.version);
  const { verifier: log, signCheckpoint } = createLogSigner('example.org/open', logKeyOf('open'));

  /** Whether the SDK and the command find the evidence conclusive. */
  async function verdicts(bytes: Uint8Array): Promise<boolean[]> {
    writeFileSync(context.directory, bytes);
    const out = await qed(context, ['client', 'verify', context.directory]).catch((error: unknown) => {
      if (isRejection(error)) return error.message;
      throw error;
    });
    return [convicts(decodeJson(bytes), context.log), out.includes('"conclusive": true')];
  }

  const fork = signCheckpoint({ size: last.snapshot.version + 1, root: digestOf('fork') });
  if ((await verdicts(encode(splitView(log, last.checkpoint, fork)))).includes(false))
    throw new Error('evidence of a real fork is not accepted');

  const isSelected = createSelection(environment.depth, 'file');
  const violations: Violation[] = [];
  for (const evidence of [
    splitView(log, old.checkpoint, last.checkpoint),
    splitView(log, last.checkpoint, last.checkpoint),
    inconsistent(log, old.checkpoint, last.checkpoint, {
      startRoot: old.snapshot.historyDigest,
      hashes: proof.hashes,
    }),
  ]) {
    const bytes = encode(evidence);
    for (const { name, apply } of [
      { name: 'unedited', apply: () => bytes },
      ...documentEdits(bytes).filter(isSelected),
    ])
      if ((await verdicts(apply(bytes))).includes(true))
        violations.push({ finding: 'false evidence', detail: `${evidence.kind}: ${name}` });
  }
  return violations;
}
