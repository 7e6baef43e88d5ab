import { openCheckpoint } from '../../core/crypto/checkpoint.ts';
import { trustKey } from '../../core/verify/trust.ts';
import { parsePolicy } from '../../core/crypto/policy.ts';
import { createCosigner } from '../../core/crypto/signer.ts';
import { addSignatures } from '../../core/crypto/note.ts';
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { keyOfSeed, signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { digestOf } from '../../../testutils/reference/balloon.ts';
import { readPublished } from './cosignatures.ts';

const log = signedLog([[digestOf('a')]]);
const { checkpoint } = log.signedSnapshot(0);
const nodes = [1, 2].map((seed) => createCosigner(`example.org/log/node${seed}`, keyOfSeed(10 + seed)));

const cosigned = nodes.reduce(
  (note, node, at) => addSignatures(note, node.cosign(openCheckpoint(checkpoint, log.trust.log), 1_000 + at)),
  checkpoint,
);

it('lists cosigners and marks unknown keys as unverified', () => {
  const trust = trustKey(log.trust.log, parsePolicy(`witness a ${nodes[0]!.vkey}\nquorum none\n`));
  expect(readPublished(cosigned, trust)).toMatchObject({
    size: 1,
    vouching: [
      { name: 'example.org/log/node2', time: 1_001_000, isChecked: false },
      { name: 'example.org/log/node1', time: 1_000_000, isChecked: true },
    ],
  });
  const forged = cosigned.replace(/(node1 .{20})./, '$1x');
  expect(codeOf(() => readPublished(forged, trust))).toBe('signature-invalid');
});
