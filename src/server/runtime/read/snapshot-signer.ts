// Signs snapshots and caches the latest one with its JSON.
import { type Balloon } from '../../state/balloon.ts';
import { formatSignedSnapshot, type SignedSnapshot } from '../../../core/protocol/proofs/proof.ts';
import { signSnapshot } from '../../../core/protocol/proofs/sign-snapshot.ts';
import { withLines } from '../publish/cosigning.ts';
import { type Identity } from '../startup/identity.ts';

/** A signed snapshot and its JSON, shared between responses. */
export interface Signed {
  readonly signedSnapshot: SignedSnapshot;
  readonly json: string;
}

/** Escapes signature dashes and key names: an ASCII response is a one-byte string, sent faster. */
export function signedOf(signedSnapshot: SignedSnapshot): Signed {
  const escape = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  const escaped = JSON.stringify(formatSignedSnapshot(signedSnapshot)).replace(/[\u0080-\uffff]/g, escape);
  // V8 keeps two bytes per character in the result of a replacement, but not in this copy.
  const json = Buffer.from(escaped, 'latin1').toString('latin1');
  return { signedSnapshot, json };
}

/** The JSON of a response: at least one field, followed by the cached signed snapshot. */
export function withSnapshot(fields: object, { json }: Signed): string {
  return `${JSON.stringify(fields).slice(0, -1)},"signedSnapshot":${json}}`;
}

export interface SnapshotSigner {
  /** The signed snapshot of the record that ends with the version. */
  readonly at: (version: number) => Signed;
  /** Adds these cosignatures to the snapshot, if it is still the current one. */
  readonly cosigned: (version: number, lines: string) => void;
}

/**
 * Caches the latest signed snapshot, so concurrent and later requests share one signature. This is
 * the only place where a node signs with the signing key. `check` throws if signing is disabled.
 */
export function createSnapshotSigner(
  balloon: Pick<Balloon, 'size' | 'snapshotAt'>,
  { signer }: Pick<Identity, 'signer'>,
  check: () => void,
): SnapshotSigner {
  let latest: Signed | undefined;

  function at(version: number): Signed {
    check();
    if (latest?.signedSnapshot.snapshot.version === version) return latest;
    const signed = signedOf(signSnapshot(balloon, version, signer));
    if (version === balloon.size - 1) latest = signed;
    return signed;
  }

  return {
    at,
    cosigned: (version: number, lines: string) => {
      if (version !== balloon.size - 1) return;
      const { signedSnapshot } = at(version);
      latest = signedOf(withLines(signedSnapshot, lines));
    },
  };
}
