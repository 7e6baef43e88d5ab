// Describes an npm package in CycloneDX. `npm sbom` would omit most of it: bundled code is not in
// the package's manifest, and the console bundles development dependencies.
import { Buffer } from 'node:buffer';
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { read } from './names.js';

function component(name, version) {
  const purl = `pkg:npm/${name.replace('@', '%40')}@${version}`;
  return { type: 'library', 'bom-ref': purl, name, version, purl };
}

/** Each notice in a LICENSES file starts with one line for each of its packages. */
function licenseLines(directory) {
  const files = readdirSync(directory, { recursive: true }).filter((path) => basename(path) === 'LICENSES');
  return new Set(files.flatMap((path) => readFileSync(join(directory, path), 'utf8').split('\n')));
}

/**
 * Lists what the package in this directory bundles. If it has dependencies, also lists all run-time
 * packages of the lockfile.
 */
export function sbomOf(directory) {
  const manifest = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const bundled = licenseLines(directory);
  const components = new Map();
  for (const [path, locked] of Object.entries(JSON.parse(read('package-lock.json')).packages)) {
    const isBundled = bundled.has(path.replace('node_modules/', ''));
    const isInstalled = manifest.dependencies !== undefined && !locked.dev;
    if (path === '' || !(isBundled || isInstalled)) continue;
    const one = component(locked.name ?? path.split('node_modules/').at(-1), locked.version);
    if (locked.license) one.licenses = [{ expression: locked.license }];
    const digest = /^sha512-(\S+)/.exec(locked.integrity ?? '')?.[1];
    if (digest) one.hashes = [{ alg: 'SHA-512', content: Buffer.from(digest, 'base64').toString('hex') }];
    components.set(one.purl, one);
  }
  return {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: component(manifest.name, manifest.version) },
    components: [...components.values()],
  };
}
