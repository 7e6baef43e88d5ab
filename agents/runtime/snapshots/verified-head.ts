// Persists an agent's latest verified snapshot across restarts.
import { type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { checkSignedSnapshot, type Primitives } from '../../../src/protocol/proofs/verify.ts';
import { decodeUtf8, encodeUtf8 } from '../../../src/crypto/encoding.ts';
import { type Verifier } from '../../../src/crypto/vkey.ts';
import { QedError } from '../../../src/base/errors.ts';
import { formatLine, parseLine } from '../../../src/gossip/snapshots.ts';
import { type Store } from '../../../src/storage/store.ts';

const HEAD = Uint8Array.of(0x78, 0x68); // x h

export function readVerifiedHead(
  state: Store,
  log: Verifier,
  primitives: Primitives,
): SignedSnapshot | undefined {
  const bytes = state.get(HEAD);
  if (bytes === undefined) return undefined;
  try {
    const signed = parseLine(decodeUtf8(bytes) ?? '');
    checkSignedSnapshot(signed, { log }, primitives);
    return signed;
  } catch (cause) {
    throw new QedError('store-corrupt', "the verified head in the agent's state is corrupt", { cause });
  }
}

export function saveVerifiedHead(
  state: Store,
  head: SignedSnapshot,
  { durable = false } = {},
): Promise<void> {
  return state.write([{ type: 'put', key: HEAD, value: encodeUtf8(formatLine(head)) }], { durable });
}
