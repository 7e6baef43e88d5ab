// The code whose checks must all have tests: the verifiers, access control and the agents.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { findChecks, type Check } from './find-checks.ts';

export const ROOT = join(import.meta.dirname, '..', '..', '..');

export const SECURITY_CODE = [
  'agents/auditor',
  'agents/monitor',
  'agents/runtime/log',
  'agents/runtime/snapshots',
  'agents/store',
  'agents/witness',
  'src/client',
  'src/core/crypto',
  'src/server/administration/credentials',
  'src/server/administration/retention/plan-change.ts',
  'src/server/administration/single-sign-on',
  'src/server/administration/viewer-tokens',
  'src/delivery/feed/address-guard.ts',
  'src/delivery/feed/bucket',
  'src/server/http-toolkit/auth.ts',
  'src/server/http-toolkit/connections/public-address.ts',
  'src/server/http-toolkit/tenant-access.ts',
  'src/server/runtime/token-keys',
  'src/core/protocol',
  'src/server/replay',
  'src/core/search/verify',
  'src/server/state/snapshot',
  'src/core/trees/history/verify.ts',
  'src/core/trees/hyper/multiproof.ts',
  'src/core/trees/hyper/verify.ts',
  'src/core/verify',
  'src/web/viewer/key-change/continuity.ts',
];

export const readSource = (file: string): string => readFileSync(join(ROOT, file), 'utf8');

function productFiles(path: string): string[] {
  if (statSync(path).isDirectory())
    return readdirSync(path).flatMap((name) => productFiles(join(path, name)));
  return /(?<!\.test|\.suite|\.d)\.ts$/.test(path) ? [relative(ROOT, path)] : [];
}

/** `place` is a folder, a file, or `file:line`. */
export function checksAt(place: string): Check[] {
  const [path, line] = place.split(':');
  return productFiles(resolve(ROOT, path!))
    .flatMap((file) => findChecks(file, readSource(file)))
    .filter(({ id, file }) => line === undefined || id.startsWith(`${file}:${line}:`));
}
