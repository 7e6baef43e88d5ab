// Each finding that a known head can give about the data of a recovery.
import { logOf } from '../../../testutils/fakes/stub-log.ts';
import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { type LocalTree } from '../runtime/safety/fork-guard.ts';
import { checkHeads, type KnownHead } from './checks.ts';

const own = logOf(8);
const other = logOf(8, 2);
const headOf = (log: typeof own, size: number) => ({ size, root: log.snapshots[size - 1]!.historyDigest });
const tree: LocalTree = { size: 5, rootAt: (size) => Promise.resolve(headOf(own, size).root) };
const source = 'the mirror';

it.each<[string, KnownHead, readonly string[]]>([
  ['has no head', { source, kind: 'signed', head: undefined }, []],
  ['agrees', { source, kind: 'signed', head: headOf(own, 5) }, []],
  ['is unreadable', { source, kind: 'unreadable', reason: 'down' }, ['the mirror cannot be checked: down']],
  [
    'is ahead',
    { source, kind: 'signed', head: headOf(own, 6) },
    ['the mirror shows 6 entries, but the data has 5'],
  ],
  [
    'has another history, which a thief could have signed',
    { source, kind: 'forgeable', head: headOf(other, 5) },
    ['the mirror shows a different history'],
  ],
])('returns the risks of a source that %s', async (_, known, risks) => {
  expect(await checkHeads([known], tree)).toEqual(risks);
});

it.each(['signed', 'unsigned'] as const)('refuses data that contradicts a head that is %s', async (kind) => {
  const checked = checkHeads([{ source, kind, head: headOf(other, 5) }], tree);
  expect(await codeOfPromise(checked)).toBe('consistency-mismatch');
});
