import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import {
  append,
  erasureRequest,
  exportBatches,
  openState,
  retentionRequest,
  secretRequest,
  START,
} from '../../../testutils/fixtures/test-state.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { ENTRY_HEADER_AT, ENTRY_HYPER_AT, ENTRY_INDEX_AT } from '../../core/trees/history/entry.ts';
import { type StateMachine } from './state-machine.ts';

async function openPeer(): Promise<StateMachine> {
  const peer = await openState();
  await append(peer, secretRequest);
  await append(peer, retentionRequest({ minimumAgeMs: 10 }));
  await append(peer, payloadRequest(['a', 'b', 'c'], { labels: [['x'], ['x'], ['x']] }));
  await append(peer, erasureRequest(2), START + 10);
  await append(peer, payloadRequest(['d'], { labels: [['x']], events: undefined }));
  return peer;
}

it('reproduces the state, applies erasures and records withheld payloads', async () => {
  const peer = await openPeer();
  const log = await openState();
  const rows = (await peer.payloads.read([3, 4])).map((row) => ({ ...row!, time: START, expiresAt: 0 }));
  log.maintenance.add(rows.slice(0, 1));
  await log.importBatches(...(await exportBatches(peer)));
  await log.finishImport(peer.position, []);
  expect(log.view).toEqual(peer.view);
  expect([log.payloads.erasedBy(2), await log.payloads.missing(0, 10)]).toEqual([5, [4]]);
  log.maintenance.add(rows);
  expect(await log.payloads.missing(0, 10)).toEqual([]);
  for (const one of [peer, log])
    await append(one, payloadRequest(['e', 'f'], { labels: [['x'], ['x']], tenants: [undefined, 'acme'] }));
  expect(log.balloon.snapshot).toEqual(peer.balloon.snapshot);
});

it.each<[string, string, (entry: Uint8Array, header: Uint8Array) => unknown]>([
  ['hyper digest', 'hyper-mismatch', (entry) => (entry[ENTRY_HYPER_AT]! ^= 1)],
  ['index digest', 'index-mismatch', (entry) => (entry[ENTRY_INDEX_AT]! ^= 1)],
  ['header', 'proof-malformed', (_, header) => (header[20]! ^= 1)],
  [
    'committed link',
    'index-mismatch',
    (entry, header) => {
      header[header.length - 2]! -= 1;
      entry.set(nativeHash.digest(header), ENTRY_HEADER_AT);
    },
  ],
])('keeps the batches before one with a wrong %s', async (_, code, modify) => {
  const peer = await openPeer();
  const log = await openState();
  const [batches, payloads] = await exportBatches(peer);
  const last = batches.pop()!;
  const entries = last.entries.slice();
  const header = last.headers[0]!.slice();
  modify(entries, header);
  await expect(
    log.importBatches([...batches, { ...last, entries, headers: [header] }], payloads),
  ).rejects.toMatchObject({ code });
  expect(log.balloon.size).toBe(6);
  await log.importBatches([last]);
  expect(log.balloon.snapshot).toEqual(peer.balloon.snapshot);
});
