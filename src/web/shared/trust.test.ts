// Key pinning: trust on first use, or a user-supplied key.
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { keyOfSeed, signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { digestOf } from '../../../testutils/reference/balloon.ts';
import { createCosigner, createLogSigner } from '../../core/crypto/signer.ts';
import { continueTrust, parseTrust } from '../../core/verify/trust.ts';
import {
  acceptViewerKey,
  checkViewerKey,
  chooseKey,
  clearTrust,
  createHeadStore,
  parseLinkKey,
  parseTrustInput,
  pinKey,
  viewerHeadName,
  type BrowserStorage,
} from './trust.ts';

const log = signedLog([[digestOf('a')]]);
const known = log.signer.vkey;
const other = signedLog([], { seed: 2 }).signer.vkey;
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
  expect(chooseKey(storage, known, 1)).toEqual({ text: known, by: 'node', since: 1 });
  expect(chooseKey(storage, other, 2)).toEqual({ text: known, by: 'node', since: 1 });
  clearTrust(storage);
  expect(chooseKey(storage, other, 3)).toEqual({ text: other, by: 'node', since: 3 });
});

it('resets corrupt stored state', () => {
  for (const broken of ['', '{', 'null', '{"text":1}', JSON.stringify({ text: 'x', since: 1 })]) {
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
  expect(chooseKey(full, known, 1).text).toBe(known);
});

it('parses a key or a trust file', () => {
  expect(parseTrustInput(` ${other}`)).toBe(`${other}\n`);
  const policy = `witness node0 ${cosigner}\nquorum node0`;
  expect(parseTrustInput(`log ${other}\n${policy}`)).toBe(`log ${other}\n${policy}\n`);
  expect(codeOf(() => parseTrustInput(policy))).toBe('option-malformed');
  expect(codeOf(() => parseTrustInput('hello'))).toBe('key-malformed');
  expect(codeOf(() => parseTrustInput(cosigner))).toBe('key-malformed');
  expect(codeOf(() => parseTrustInput('quorum nobody'))).toBe('option-malformed');
});

it('does not overwrite the snapshot of another tab', async () => {
  const storage = openMemory();
  await createHeadStore(storage, parseTrust(known)).save(log.signedSnapshot(0));
  await expect(createHeadStore(storage, parseTrust(known)).save(log.signedSnapshot(0))).rejects.toThrow(
    'another client',
  );
});

it('stores the latest snapshot for the keys of one log only', async () => {
  const storage = openMemory();
  const head = log.signedSnapshot(0);
  await createHeadStore(storage, parseTrust(known)).save(head);
  expect(await createHeadStore(storage, parseTrust(known)).load()).toEqual(head);
  expect(await createHeadStore(storage, parseTrust(other)).load()).toBeUndefined();
  const { verifier } = createLogSigner('example.org/log/2', keyOfSeed(4));
  const recovered = continueTrust(known, verifier, { size: 1, root: digestOf('a') }, false);
  expect(await createHeadStore(storage, parseTrust(recovered)).load()).toEqual(head);
  pinKey(storage, { text: known, by: 'person', since: 1 });
  clearTrust(storage);
  expect(storage.items.size).toBe(0);
});

const earlierKeys = (...given: Parameters<typeof checkViewerKey>) =>
  checkViewerKey(...given).map(({ vkey }) => vkey);

it('reports the changed key of a viewer link until the reader accepts it', () => {
  const storage = openMemory();
  expect(earlierKeys(storage, '/a/', 'a key that verifies nothing')).toEqual([]);
  expect(earlierKeys(storage, '/a/', known)).toEqual([]);
  for (const vkey of [known, other]) storage.setItem(viewerHeadName(vkey), '{}');
  expect(earlierKeys(storage, '/a/', known)).toEqual([]);
  expect(earlierKeys(storage, '/b/', other)).toEqual([]);
  for (let visit = 0; visit < 2; visit++) expect(earlierKeys(storage, '/a/', other)).toEqual([known]);
  acceptViewerKey(storage, '/a/', other);
  expect(earlierKeys(storage, '/a/', other)).toEqual([]);
  expect(earlierKeys(storage, '/a/', known)).toEqual([other]);
});

it.each(['\n', '\r\n', ' '])('reports a changed key after a link whose key ends in %j', (end) => {
  const storage = openMemory();
  const first = parseLinkKey(known + end);
  checkViewerKey(storage, '/', first);
  storage.setItem(viewerHeadName(first), '{}');
  expect(earlierKeys(storage, '/', parseLinkKey(known))).toEqual([]);
  expect(earlierKeys(storage, '/', parseLinkKey(other + end))).toEqual([known]);
});

it('takes only one key from a link, and no trust file', () => {
  expect(['', 'hello', `log ${known}\nquorum none\n`].map(parseLinkKey)).toEqual(['', '', '']);
});

it('keeps every unconfirmed key, also if the log returns to the first or a head is corrupt', () => {
  const storage = openMemory();
  for (const vkey of [known, other]) {
    checkViewerKey(storage, '/', vkey);
    storage.setItem(viewerHeadName(vkey), '{');
  }
  expect(earlierKeys(storage, '/', 'a third key')).toEqual([known, other]);
  expect(earlierKeys(storage, '/', known)).toEqual([other]);
});
