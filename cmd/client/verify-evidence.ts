// qed client verify-evidence: verifies an evidence file offline against a log's vkey.
//
// Exit codes: 0 misbehaviour is proven, 1 the evidence is invalid, 2 it is inconclusive or could
// not be verified.
import { type Argv } from 'yargs';
import { fieldOf } from '../../src/base/json.ts';
import { verifyEvidence as checkEvidence } from '../../src/verify/evidence/verify.ts';
import { EVIDENCE_BYTES_MAX, EVIDENCE_FORMAT } from '../../src/verify/evidence/evidence.ts';
import { VERDICT_EXIT_CODES } from '../../src/base/verdict.ts';
import { declaredVkey } from '../../src/client/saved-proof.ts';
import { evidenceVerdict } from '../../src/verify/checks.ts';
import { nativeVerify } from '../../src/crypto/ed25519-node.ts';
import { decodeJson } from '../../src/crypto/encoding.ts';
import { nativeHash } from '../../src/crypto/hash-node.ts';
import { QedError } from '../../src/base/errors.ts';
import { formatJson, type Command } from '../cli/command.ts';
import { readBytes } from '../cli/flags.ts';
import { offlineTrust, trustOptions } from './connect.ts';
import { verdictJson } from './print.ts';

const options = {
  evidence: { type: 'string', demandOption: true, describe: 'Evidence file saved by an agent or client' },
  ...trustOptions,
} as const;

export const verifyEvidence: Command<typeof options> = {
  command: 'verify-evidence <evidence>',
  describe: 'Verify evidence of tampering offline',
  options,
  positional: (command: Argv) =>
    command.positional('evidence', { type: 'string', describe: options.evidence.describe }),
  examples: [
    ['$0 client verify-evidence evidence.json --vkey "$VKEY"', 'check whether the log misbehaved'],
    ['$0 client verify-evidence evidence.json --vkey log.vkey --json && page', 'for scripts'],
  ],
  // eslint-disable-next-line @typescript-eslint/require-await -- all commands are asynchronous
  async run(flags, context) {
    const document = parse(readBytes(flags.evidence, '<evidence>'));
    const { trust } = offlineTrust(flags, context, declaredVkey(document));
    const found = checkEvidence(document, trust, { hash: nativeHash, verify: nativeVerify });
    const verdict = evidenceVerdict(trust.log, found);
    context.exit(VERDICT_EXIT_CODES[verdict.status]);
    if (flags.json) {
      context.out(formatJson({ ...verdictJson(verdict), ...found, log: trust.log.name }));
      return;
    }
    const summary = found.conclusive
      ? 'PROVEN: this can be verified with the vkey alone.'
      : "NOT PROVEN: the log's signatures are valid, but the rest is an unverifiable claim by the reporter.";
    context.out(`\n ${found.kind}: ${found.statement}\n\n${summary}\n`);
    if (trust.policy) context.err('Not checked: witness quorum.');
  },
};

const OTHER_FILES = 'Saved proofs and exports are checked with qed client verify.';

function parse(bytes: Uint8Array): unknown {
  if (bytes.length > EVIDENCE_BYTES_MAX) {
    throw new QedError('proof-malformed', `the evidence has more than ${EVIDENCE_BYTES_MAX} bytes`);
  }
  const document = decodeJson(bytes);
  if (document === undefined)
    throw new QedError('proof-malformed', 'the evidence is not JSON', { hint: OTHER_FILES });
  const isEvidence = fieldOf(document, 'format') === EVIDENCE_FORMAT;
  if (isEvidence) return document;
  throw new QedError('proof-malformed', 'this file holds no evidence against a log', { hint: OTHER_FILES });
}
