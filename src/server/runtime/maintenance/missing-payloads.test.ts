import { withApi } from '../../../../testutils/fixtures/api-client.ts';
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { setRetention } from '../../administration/retention/service.ts';
import { readAll } from '../../ingest/http/append-bodies.ts';
import { type StoredPayload } from '../../storage/segments/types.ts';
import { fetchMissing } from './missing-payloads.ts';

it('accepts only matching payloads and names from peers, and retries until they expire', () =>
  withApi({}, async ({ node, state }) => {
    const lifetimeMs = 3_600_000;
    await setRetention(node, { lifetimeMs });
    await node.writer.add({
      key: undefined,
      ...readAll(2, (at) => ({ event: `${at}`, labels: ['x'], tenant: 'acme' })),
    });
    const honest = (await node.reader.payloads([2]))[0]!;
    const later = Date.now() + 2 * lifetimeMs;
    await state.maintenance.expire(later);
    expect([2, 3].filter(state.payloads.has)).toEqual([]);
    state.maintenance.markMissing([2, 3]);
    const retry = (rows: readonly StoredPayload[], time = Date.now(), cutoff = time) =>
      fetchMissing(
        { state, now: () => time, expiryCutoff: () => Promise.resolve(cutoff) },
        (_from, next) => Promise.resolve({ rows, next }),
        new AbortController().signal,
      );

    const forged = [
      { payload: encodeUtf8('1') },
      { labels: ['y'] },
      { labels: [] },
      { tenant: 'other' },
      { tenant: undefined },
    ].map((change) => ({ ...honest, ...change }));
    expect(await retry(forged)).toBe(2);
    expect(await retry([...forged, honest])).toBe(1);
    expect(await node.reader.payloads([2, 3])).toMatchObject([{ labels: ['x'], tenant: 'acme' }, undefined]);
    await setRetention(node, { hold: true });
    expect(await retry([], later)).toBe(1);
    await setRetention(node, { hold: false });
    expect(await retry([], later, 0)).toBe(1);
    expect(await state.payloads.missing(0, 10)).toEqual([3]);
    expect(await retry([], later)).toBe(0);
    expect(await state.payloads.missing(0, 10)).toEqual([]);
  }));

it('takes a payload that it has given up for expired, although the clock is then earlier', () =>
  withApi({}, async ({ node, state }) => {
    const lifetimeMs = 3_600_000;
    await setRetention(node, { lifetimeMs });
    await node.writer.add({ key: undefined, ...readAll(1, () => ({ event: 'lost' })) });
    await state.maintenance.discardEdited([1]);
    expect(await state.payloads.missing(0, 10)).toEqual([1]);
    const later = Date.now() + 2 * lifetimeMs;
    const context = { state, now: () => later, expiryCutoff: () => Promise.resolve(later) };
    const noPeer = (_from: number, next: number) => Promise.resolve({ rows: [], next });
    expect(await fetchMissing(context, noPeer, new AbortController().signal)).toBe(0);
    await expect(state.sealed.checkUnsealed({ first: 0, end: 2 })).resolves.toBeUndefined();
  }));
