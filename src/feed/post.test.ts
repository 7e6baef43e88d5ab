import { once } from 'node:events';
import { createServer, type OutgoingHttpHeaders } from 'node:http';
import { type AddressInfo } from 'node:net';
import { OTLP } from './otlp.ts';
import { createPoster, NDJSON, type Protocol } from './post.ts';

type Response = readonly [status: number, body?: string | Uint8Array, headers?: OutgoingHttpHeaders];

/** Delivers versions 7 and 8 until the responses are used up. */
async function post(protocol: Protocol, ...responses: Response[]) {
  const server = createServer((request, response) =>
    request.resume().on('end', () => {
      const [status, body, headers] = responses.shift()!;
      response.writeHead(status, headers).end(body);
    }),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const seen = { waits: [] as number[], warnings: [] as string[], failure: undefined as unknown };
  const { deliver } = createPoster({
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    protocol,
    headers: [],
    timeoutMs: 60_000,
    onError: () => undefined,
    onWarning: (message) => seen.warnings.push(message),
    sleep: (milliseconds) => Promise.resolve(void seen.waits.push(milliseconds)),
  });
  try {
    while (responses.length > 0)
      await deliver([7, 8].map((version) => ({ version, bytes: Uint8Array.of(0) })));
  } catch (error) {
    seen.failure = error;
  } finally {
    server.close().closeAllConnections();
  }
  return seen;
}

const failure = (message: string, hint = '') => ({
  waits: [],
  failure: {
    message: expect.stringContaining(message) as string,
    hint: expect.stringContaining(hint) as string,
  },
});
const hex = (text: string): Uint8Array => Buffer.from(text.replaceAll(' ', ''), 'hex');

it('decides by the status, whatever the size of the body', async () => {
  const body = 'no'.repeat(3_000_000);
  expect(await post(NDJSON, [200, body], [401, body])).toMatchObject(failure('returned 401: no'));
});

it.each([NDJSON, OTLP])('waits for Retry-After, but at most an hour ($contentType)', async (protocol) => {
  const date = 'Sun, 01 Mar 2020 12:00:00 GMT';
  const seen = await post(
    protocol,
    [429, '', { 'retry-after': '7' }],
    [503, '', { 'retry-after': 'Sun, 01 Mar 2020 12:01:30 GMT', date }],
    [503, '', { 'retry-after': '99999999999' }],
    [502, '', { 'retry-after': 'soon' }],
    [504, '', { 'retry-after': '0' }],
    [200],
  );
  expect(seen.failure).toBeUndefined();
  expect(seen.waits.slice(0, 3)).toEqual([7_000, 90_000, 3_600_000]);
  expect(seen.waits.slice(3).map((wait) => wait >= 400 && wait <= 1_600)).toEqual([true, true]);
});

it('retries status 500 for NDJSON, but not for OTLP', async () => {
  expect(await post(NDJSON, [500], [200])).toMatchObject({ waits: { length: 1 }, failure: undefined });
  expect(await post(OTLP, [500, hex('08 0d 12 02 6e6f')])).toMatchObject(failure('returned 500: no'));
});

it.each([
  hex('0a 07 08 01 12 03 6f6c64'),
  '{"partialSuccess":{"rejectedLogRecords":"1","errorMessage":"old"}}',
  '{"partial_success":{"rejected_log_records":1,"error_message":"old"}}',
])('fails without a retry if an OTLP receiver rejects a record (%#)', async (body) => {
  expect(await post(OTLP, [200, body])).toMatchObject(failure('rejected 1 of 2 events: old', '--since 9'));
});

it('accepts a partial success without rejected records, and reports its warning once', async () => {
  const warning = hex('0a 05 12 03 6f6c64');
  expect(await post(OTLP, [200, hex('0a00')], [202, '{}'], [204], [200, warning], [200, warning])).toEqual({
    waits: [],
    warnings: [expect.stringContaining('warning: old')],
    failure: undefined,
  });
});

it.each(['<html>Sign in</html>', hex('0a 07 08 01')])(
  'does not take other bodies for an OTLP response (%#)',
  async (body) => {
    expect(await post(OTLP, [200, body])).toMatchObject(failure('cannot confirm'));
  },
);
