import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { QedError } from '../../../core/base/errors.ts';
import { encodePayloadPage } from '../catch-up/catch-up-protocol.ts';
import { createPeerPayloads } from './peer-payloads.ts';

it('fetches missing payloads with one request per peer, and backs off from a hung peer', async () => {
  const rows = [{ version: 7, payload: encodeUtf8('event 7'), labels: [] }];
  const requests: string[] = [];
  let now = 0;
  const peers = ['healthy', 'hung'].map((nodeId) => ({
    nodeId,
    fetch(): Promise<Uint8Array> {
      requests.push(nodeId);
      if (nodeId === 'healthy') return Promise.resolve(encodePayloadPage({ next: 200, rows }));
      now += 3_000;
      return Promise.reject(new QedError('unreachable', 'timeout'));
    },
  }));
  const fetch = createPeerPayloads({ peers: () => peers }, () => now);
  for (const [elapsed, contacted] of [
    [0, ['healthy', 'hung']],
    [0, ['healthy']],
    [30_000, ['healthy', 'hung']],
  ] as const) {
    now += elapsed;
    expect(await fetch(0, 200)).toEqual({ next: 200, rows });
    expect(requests.splice(0)).toEqual(contacted);
  }
});
