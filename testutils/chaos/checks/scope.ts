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
  'src/crypto',
  'src/features/credentials',
  'src/features/single-sign-on',
  'src/features/viewer-tokens',
  'src/feed/address-guard.ts',
  'src/feed/bucket',
  'src/http/auth.ts',
  'src/http/connections/public-address.ts',
  'src/http/tenant-access.ts',
  'src/node/token-keys',
  'src/protocol',
  'src/replay',
  'src/search/verify',
  'src/state/snapshot',
  'src/trees/history/verify.ts',
  'src/trees/hyper/multiproof.ts',
  'src/trees/hyper/verify.ts',
  'src/verify',
  'src/web/console/key-change/continuity.ts',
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
