// A stored head moves only along a proof, also if the source declares versions around it as lost.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { nativeHash as hash } from '../../src/core/crypto/hash-node.ts';
import { parseIncremental, parseSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { type SignedTree } from '../../src/server/replay/stored-head.ts';
import { checkNotLost, type Gaps } from '../../src/server/storage/sealed/gaps.ts';
import { encodeEntry } from '../../src/core/trees/history/entry.ts';
import { TILE_WIDTH } from '../../src/core/trees/history/position.ts';
import { openHead } from '../../src/core/verify/head.ts';
import { parseTrust } from '../../src/core/verify/trust.ts';
import { signedLog, type SignedLog } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { replaceHeads } from '../client/heads-file.ts';
import { openStoredHeads, type HeadsFile } from './stored-heads.ts';

const HEAD = 300;
const SIZE = 520;
const AROUND_HEAD = [{ first: 256, end: 512 }];

function logWith(rewritten?: number): SignedLog {
  const digests = Array.from({ length: SIZE }, (_, at) =>
    hash.digest(Buffer.from(at === rewritten ? 'rewritten' : `event ${at}`)),
  );
  return signedLog([digests.slice(0, TILE_WIDTH), digests.slice(TILE_WIDTH, HEAD), digests.slice(HEAD)]);
}
const honest = logWith();
const trust = parseTrust(honest.signer.vkey);

function archiveOf(log: SignedLog, lost: Gaps): SignedTree {
  const at = (size: number) => parseSignedSnapshot(log.signedSnapshot(size - 1));
  const { snapshot, audit, checkpoint } = at(SIZE);
  return {
    target: openHead(trust, checkpoint, 'stored'),
    tree: {
      size: SIZE,
      root: snapshot.historyDigest,
      rootAt(size) {
        if (size % TILE_WIDTH > 0) checkNotLost(lost, size - 1);
        return Promise.resolve(at(size).snapshot.historyDigest);
      },
      consistency: (start) => Promise.resolve(parseIncremental(log.incremental(start - 1, SIZE - 1)).hashes),
      inclusion: () => Promise.resolve(audit),
      async *bundles(index) {
        yield await Promise.resolve({
          name: { level: 'entries', index, width: 1 } as const,
          entries: encodeEntry(snapshot),
        });
      },
      hashes: () => Promise.reject(new Error('not needed')),
    },
  };
}

/** Resolves with whether the stored head has changed. */
function withHead(work: (heads: HeadsFile) => Promise<void>): Promise<boolean> {
  return withTempDir(async (directory) => {
    const path = join(directory, 'heads.json');
    replaceHeads(path, trust, honest.signedSnapshot(HEAD - 1), []);
    const before = readFileSync(path, 'utf8');
    await work(openStoredHeads('archive', trust, { heads: path, forget: false }, {} as ProcessContext));
    return readFileSync(path, 'utf8') !== before;
  });
}

it('advances past a gap that does not hide the head', async () => {
  expect(await withHead((heads) => heads.advance(archiveOf(honest, [{ first: 0, end: 256 }])))).toBe(true);
});

it('keeps the head, and answers no query, if a gap hides the comparison', async () => {
  const archive = archiveOf(logWith(280), AROUND_HEAD);
  expect(await withHead((heads) => heads.advance(archive))).toBe(false);
  await withHead(async (heads) => {
    expect(await heads.compare(archive)).toMatchObject({ relation: 'unknown', cause: 'gap', matched: 256 });
    await expect(heads.checkForQueries(archive)).rejects.toMatchObject({ kind: 'unavailable' });
  });
});

it('detects a rewrite before a gap that hides the head', async () => {
  const archive = archiveOf(logWith(0), AROUND_HEAD);
  const mismatch = { code: 'consistency-mismatch' };
  expect(await withHead((heads) => expect(heads.advance(archive)).rejects.toMatchObject(mismatch))).toBe(
    false,
  );
});
