// The first event after `qed recover`. It is only a record: verifiers take keys from a trust file.
import { KIND } from '../entry-kinds.ts';
import { readNumber, readOneOf, readString, saltedCodec, type Salted } from './codec.ts';
import { type SystemEvent } from './system-event.ts';

const VKEY_BYTES_MAX = 2_048;

export interface Recovery {
  readonly previousVkey: string;
  readonly vkey: string;
  /** The number of entries that the recovery kept. */
  readonly cut: number;
  readonly acceptsDataLoss: boolean;
  readonly isRevoked: boolean;
}

export const recoveryEvent: SystemEvent<Salted<Recovery>> = {
  name: 'recovery',
  kind: KIND.recovery,
  ...saltedCodec<Recovery>(({ previousVkey, vkey, cut, acceptsDataLoss, isRevoked }) => ({
    previousVkey: readString(previousVkey, 'previousVkey', VKEY_BYTES_MAX),
    vkey: readString(vkey, 'vkey', VKEY_BYTES_MAX),
    cut: readNumber(cut, 'cut'),
    acceptsDataLoss: readOneOf(acceptsDataLoss, 'acceptsDataLoss', [false, true]),
    isRevoked: readOneOf(isRevoked, 'isRevoked', [false, true]),
  })),
  validate: ({ cut }, { version }) => (cut === version ? undefined : 'is not at its cut'),
};
