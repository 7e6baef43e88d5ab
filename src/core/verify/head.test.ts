// What a user is told about a checkpoint beyond a recovery. The trust vectors test the rules.
import { outcomeOf } from '../../../testutils/fixtures/error-code.ts';
import { keyOfSeed, NATIVE } from '../../../testutils/fixtures/signed-log.ts';
import { createLogSigner } from '../crypto/signer.ts';
import { openHead } from './head.ts';
import { continueTrust, parseTrust } from './trust.ts';

const old = createLogSigner('example.org/old', keyOfSeed(1));
const current = createLogSigner('example.org/new', keyOfSeed(2));
const root = new Uint8Array(32);

it.each([
  ['lost in a recovery', false],
  ['forged with its revoked key, or lost in a recovery', true],
])('reports an event beyond the cut as %s', (cause, isRevoked) => {
  const trust = parseTrust(continueTrust(old.vkey, current.verifier, { size: 3, root }, isRevoked));
  const note = old.signCheckpoint({ size: 4, root });
  expect(outcomeOf(() => openHead(trust, note, 'saved', NATIVE.verify))).toBe(
    `history-lost: version 3 of example.org/old was ${cause}`,
  );
});
