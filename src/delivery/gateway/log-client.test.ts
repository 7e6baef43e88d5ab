import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { sleep } from '../../core/base/sleep.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { parseTrust } from '../../core/verify/trust.ts';
import { createLogClient } from './log-client.ts';

const vkey = 'example.com/foo+530d903a+AekyeRrm56hApGFkyQR4ZCbV54Id2LKaANYcrnKv3U2k';
const zeros = new Uint8Array(32);

/** A client whose connection is reset after every request except /info. */
function openLossyClient() {
  const urls: string[] = [];
  let time = 0;
  const client = createLogClient({
    endpoints: ['http://log'],
    apiKey: undefined,
    transport(_method, url) {
      urls.push(url);
      // Passes the deadline, so that the request is not retried.
      if (/events|gateways/.test(url)) time += 60_000;
      return url.endsWith('/info')
        ? Promise.resolve({
            status: 200,
            headers: { 'content-type': 'application/json' },
            bytes: encodeUtf8(JSON.stringify({ vkey })),
          })
        : Promise.reject(new Error('connection reset'));
    },
    now: () => time,
    jitter: () => 0.5,
    sleep,
    trust: parseTrust(vkey),
    onRollback: () => undefined,
    signal: new AbortController().signal,
  });
  return { client, urls };
}

test('a delivery is a write: its outcome is unknown if the response is lost', async () => {
  const events = [{ eventDigest: zeros, labels: [], event: undefined, acceptedAt: 0 }];
  const sent = openLossyClient().client.send(events, {
    range: 0,
    secret: zeros,
    saltSecret: zeros,
    offset: 0,
  });
  expect(await codeOfPromise(sent)).toBe('outcome-unknown');
});

test('a position query is a linearizable read', async () => {
  const { client, urls } = openLossyClient();
  expect(await codeOfPromise(client.position(0))).toBe('unreachable');
  expect(urls).toContain('http://log/gateways/0');
});
