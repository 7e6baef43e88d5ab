// A verifier in Python, written from docs/reference/spec.md alone, must agree with the vectors.
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { readVectorFile, vectorPath } from './files.ts';
import { withTempDir } from '../fixtures/temp.ts';
import { OWN_VECTORS, readVectors } from './trees.ts';

const page = fileURLToPath(new URL('../../docs/reference/spec.md', import.meta.url));
const script = fileURLToPath(new URL('./verify.py', import.meta.url));

function python(...args: readonly string[]): string {
  return execFileSync('python3', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });
}

function hasPython(): boolean {
  try {
    return python('--version').startsWith('Python 3');
  } catch {
    return false;
  }
}

describe('the verifier written from the specification', () => {
  if (!hasPython()) {
    it.skip('agrees with every vector: skipped, python3 not found', () => undefined);
    return;
  }

  it('agrees with every tree vector, and with the example', () => {
    const vectors = readVectors(OWN_VECTORS);
    const lists = [
      vectors.batches,
      vectors.membership,
      vectors.inclusion,
      vectors.consistency,
      vectors.hyper,
      vectors.lists ?? [],
    ];
    const count = lists.reduce((sum, list) => sum + list.length, 0);
    expect(python(script, OWN_VECTORS, page)).toBe(`all ${count} + 17 cases match the specification\n`);
  });

  it.each(['headers', 'memberships'] as const)('agrees with every vector of %s', (name) => {
    const count = Object.values(readVectorFile(name)).filter(Array.isArray).flat().length;
    expect(python(script, vectorPath(name))).toBe(`all ${count} cases match the specification\n`);
  });

  it('would notice a wrong one', async () => {
    await withTempDir(async (folder) => {
      await Promise.resolve();
      const path = join(folder, 'wrong.json');
      const changes: ((vectors: ReturnType<typeof readVectors>) => void)[] = [
        ({ batches }) => (batches[3]!.snapshot.hyperDigest = batches[2]!.snapshot.hyperDigest),
        ({ membership }) => (membership[0]!.holds = false),
        ({ membership }) => (membership[1]!.holds = true),
        ({ inclusion }) => inclusion[4]!.proof.reverse(),
        ({ consistency }) => consistency[4]!.hashes.push(OWN_VECTORS),
        ({ hyper }) => hyper[2]!.version++,
      ];
      for (const change of changes) {
        const vectors = readVectors(OWN_VECTORS);
        change(vectors);
        writeFileSync(path, JSON.stringify(vectors));
        expect(() => python(script, path)).toThrow(/AssertionError|ValueError/);
      }
    });
  });
});
