// Key pinning: trust on first use, or a user-supplied key.
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { keyOfSeed, signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { digestOf } from '../../../testutils/reference/balloon.ts';
import { createCosigner } from '../../crypto/signer.ts';
import {
  chooseKey,
  clearTrust,
  createHeadStore,
  parseTrustInput,
  pinKey,
  type BrowserStorage,
} from './trust.ts';

const log = signedLog([[digestOf('a')]]);
const [known, other] = [log.signer.vkey, signedLog([], { seed: 2 }).signer.vkey];
const cosigner = createCosigner('node0', keyOfSeed(3)).vkey;

function openMemory(): BrowserStorage & { readonly items: Map<string, string> } {
  const items = new Map<string, string>();
  return {
    items,
    getItem: (name) => items.get(name) ?? null,
    setItem: (name, value) => void items.set(name, value),
    removeItem: (name) => void items.delete(name),
  };
}

it('pins the first key even if the node later reports another', () => {
  const storage = openMemory();
  expect(chooseKey(storage, known, 1)).toEqual({ vkey: known, by: 'node', since: 1 });
  expect(chooseKey(storage, other, 2)).toEqual({ vkey: known, by: 'node', since: 1 });
  clearTrust(storage);
  expect(chooseKey(storage, other, 3)).toEqual({ vkey: other, by: 'node', since: 3 });
});

it('resets corrupt stored state', () => {
  for (const broken of ['', '{', 'null', '{"vkey":1}', JSON.stringify({ vkey: 'x', since: 1 })]) {
    const storage = openMemory();
    storage.setItem('qed.trust', broken);
    expect(chooseKey(storage, known, 5).since).toBe(5);
  }
});

it('works when browser storage is full', () => {
  const full: BrowserStorage = {
    ...openMemory(),
    setItem() {
      throw new Error('QuotaExceededError');
    },
  };
  expect(chooseKey(full, known, 1).vkey).toBe(known);
});

it('parses a key, or a policy with or without the key of the log', () => {
  expect(parseTrustInput(` ${other}\n`, known)).toEqual({ vkey: other });
  const policy = `witness node0 ${cosigner}\nquorum node0`;
  expect(parseTrustInput(policy, known)).toEqual({ vkey: known, policy: `${policy}\n` });
  expect(parseTrustInput(`log ${other}\n${policy}`, known).vkey).toBe(other);
  expect(codeOf(() => parseTrustInput('hello', known))).toBe('key-malformed');
  expect(codeOf(() => parseTrustInput(cosigner, known))).toBe('key-malformed');
  expect(codeOf(() => parseTrustInput('quorum nobody', known))).toBe('option-malformed');
});

it('does not overwrite the snapshot of another tab', async () => {
  const storage = openMemory();
  await createHeadStore(storage, known).save(log.signedSnapshot(0));
  await expect(createHeadStore(storage, known).save(log.signedSnapshot(0))).rejects.toThrow('another client');
});

it('stores the latest snapshot for the pinned key only', async () => {
  const storage = openMemory();
  const head = log.signedSnapshot(0);
  await createHeadStore(storage, known).save(head);
  expect(await createHeadStore(storage, known).load()).toEqual(head);
  expect(await createHeadStore(storage, other).load()).toBeUndefined();
  pinKey(storage, { vkey: known, by: 'person', since: 1 });
  clearTrust(storage);
  expect(storage.items.size).toBe(0);
});
