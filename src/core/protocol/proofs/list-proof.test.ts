// Tests list proofs for every snapshot of an honest log, and against forged responses.
import { sampledMutations } from '../../../../testutils/adversarial/forgeries/json-mutations.ts';
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { NATIVE, signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { digestOf } from '../../../../testutils/reference/balloon.ts';
import { encodeBase64, encodeUtf8 } from '../../crypto/encoding.ts';
import { LIST_ENTRIES_MAX, verifyList, type ListQuery } from './list-proof.ts';
import { type ListJson } from '../../../../testutils/fixtures/responses.ts';

const name = (version: number): string => `event ${version}`;
const batches = [1, 2, 3, 5, 1, 7].map((count, i, counts) => {
  const first = counts.slice(0, i).reduce((sum, one) => sum + one, 0);
  return Array.from({ length: count }, (_, at) => digestOf(name(first + at)));
});
const log = signedLog(batches);
const digests = batches.flat();
const verify = (json: unknown, query: ListQuery) => verifyList(json, query, log.trust, NATIVE);

it('proves every range in every snapshot', () => {
  for (const { version: last } of log.snapshots) {
    for (let from = 0; from <= last + 2; from++) {
      for (const limit of [1, 4, LIST_ENTRIES_MAX]) {
        const page = verify(log.list({ from, limit }, last), { from, limit });
        expect(page.snapshot.version).toBe(last);
        expect(page.entries.map(({ version, eventDigest }) => ({ version, eventDigest }))).toEqual(
          digests
            .slice(0, last + 1)
            .flatMap((eventDigest, version) =>
              version >= from && version < from + limit ? [{ version, eventDigest }] : [],
            ),
        );
      }
    }
  }
});

describe('a malicious server', () => {
  const query = { from: 5, limit: 6 };
  const honest = log.list(query);
  const { entries } = honest;

  const forgeries: [string, string, Partial<ListJson>][] = [
    ['leaves an entry out', 'query-mismatch', { entries: entries.toSpliced(2, 1) }],
    ['leaves the last one out', 'history-mismatch', { entries: entries.slice(0, -1) }],
    ['shows nothing', 'query-mismatch', { entries: [] }],
    ['shows another part', 'query-mismatch', log.list({ from: 4, limit: 6 })],
    ['exceeds the limit', 'query-mismatch', log.list({ from: 5, limit: 7 })],
    ['shows another event', 'history-mismatch', { entries: entries.with(1, { ...entries[2]!, version: 6 }) }],
    [
      'shows the bytes of another event',
      'payload-mismatch',
      { entries: entries.with(1, { ...entries[1]!, event: name(7) }) },
    ],
    ['shows entries of an older state', 'history-mismatch', { history: log.list(query, 10).history }],
  ];
  it.each(forgeries)('%s: %s', (_, code, forgery) => {
    expect(codeOf(() => verify({ ...honest, ...forgery }, query))).toBe(code);
  });

  it('cannot change anything undetected, except to withhold payloads', () => {
    const page = log.list({ from: 3, limit: 3 }, 5);
    const shown: ListJson = {
      ...page,
      entries: page.entries.map((entry, at) => {
        if (at === 0) return { ...entry, event: name(3) };
        return at === 1 ? { ...entry, eventBase64: encodeBase64(encodeUtf8(name(4))) } : entry;
      }),
    };
    expect(verify(shown, { from: 3, limit: 3 }).entries.map(({ payload }) => payload)).toEqual([
      encodeUtf8(name(3)),
      encodeUtf8(name(4)),
      undefined,
    ]);
    const { signedSnapshot, ...rest } = shown;
    const accepted = [...sampledMutations(rest)].filter(
      ({ json }) =>
        codeOf(() => verify({ ...(json as object), signedSnapshot }, { from: 3, limit: 3 })) === 'accepted',
    );
    const places = new Set(accepted.map(({ path, how }) => `${path} ${how}`));
    expect([...places]).toEqual(['entries.0 fields', 'entries.1 fields']);
  });
});

it('validates the query before parsing the response', () => {
  expect(codeOf(() => verify({}, { from: 0 }))).toBe('proof-malformed');
  expect(codeOf(() => verify({}, { from: -1 }))).toBe('version-malformed');
  for (const limit of [0, 1.5, LIST_ENTRIES_MAX + 1]) {
    expect(codeOf(() => verify({}, { from: 0, limit }))).toBe('bad-request');
  }
});
