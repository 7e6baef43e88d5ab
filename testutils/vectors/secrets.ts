// Vectors for the tenant secret. Every proof is valid: the log itself signed the forgeries.
import { compact } from '../reference/compact.ts';
import { ReferenceLog, SECRET, SEED, tenantKey } from '../reference/log.ts';
import { caseOf, OTHER_DIGEST, VKEY, type Outcome } from './cases.ts';

const TENANT_SECRET = { kind: 7 };
const INVALID = 'log-invalid';

const payloadWith = (change: object) => JSON.stringify({ salt: SEED, secret: SECRET, ...change });

function make(why: string, code: Outcome, ...payloads: string[]) {
  const log = new ReferenceLog();
  for (const payload of payloads) log.append([{ payload }], TENANT_SECRET);
  return { ...caseOf(why, code), response: compact(log.chain({ ...TENANT_SECRET, limit: 1 })) };
}

export function makeSecretVectors() {
  const honest = payloadWith({});
  const secrets = [
    make('one secret', null, honest),
    make('a second secret', INVALID, honest, payloadWith({ secret: OTHER_DIGEST })),
    make('a short secret', INVALID, payloadWith({ secret: '11' })),
    make('an upper-case secret', INVALID, payloadWith({ secret: OTHER_DIGEST.toUpperCase() })),
    make('a short salt', INVALID, payloadWith({ salt: '11' })),
    make('an unknown field', INVALID, payloadWith({ tenant: 'acme' })),
    make('a repeated field', INVALID, honest.replace('}', `,"secret":"${OTHER_DIGEST}"}`)),
    make('a trailing newline', INVALID, `${honest}\n`),
  ];
  return {
    about: 'the newest event of `qed:tenant-secret`; a valid secret derives the key of `tenant`',
    vkey: VKEY,
    tenant: { name: 'acme', key: tenantKey('acme') },
    secrets,
  };
}
