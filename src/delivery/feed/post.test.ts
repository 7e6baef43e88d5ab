import { once } from 'node:events';
import { createServer, type OutgoingHttpHeaders, type RequestListener } from 'node:http';
import { loggerTo } from '../../../testutils/fixtures/silent-logger.ts';
import { FIRST_TRUST } from '../../../testutils/relations/cases.ts';
import { boundPort } from '../../core/base/address.ts';
import { createPoster, FORMATS, readDestination, type Answer } from './post.ts';

const OPTIONS = { trust: FIRST_TRUST, logger: loggerTo(() => undefined) };

type Format = (typeof FORMATS)[number];

/** `post` sends two events. */
async function withDestination<Result>(
  listener: RequestListener,
  work: (post: (format: Format) => Promise<Answer>) => Promise<Result>,
  timeoutMs = 20_000,
): Promise<Result> {
  const server = createServer(listener);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${boundPort(server)}/in/path-secret?key=query%2Bvalue`;
  const headers = [
    ['Authorization', 'Splunk 0123456789abcdef'],
    ['X-Pin', '4711'],
    ['X-Login', `Basic ${btoa('siem:hunter2')}`],
  ] as const;
  const { post, close } = createPoster(timeoutMs, OPTIONS);
  const events = [Uint8Array.of(0), Uint8Array.of(0)];
  try {
    return await work((format) =>
      post(
        readDestination(url, headers, format),
        { events, first: 0, last: 1, checkpoint: undefined, freshUntil: Infinity },
        new AbortController().signal,
      ),
    );
  } finally {
    await close();
    server.close().closeAllConnections();
  }
}

const answerTo = (
  format: Format,
  status: number,
  body?: string | Uint8Array,
  headers?: OutgoingHttpHeaders,
) =>
  withDestination(
    (_, response) => response.writeHead(status, headers).end(body),
    (post) => post(format),
  );

const refusal = (kind: string, message = '') => ({
  refusal: { kind, message: expect.stringContaining(message) as string },
});
const hex = (text: string): Uint8Array => Buffer.from(text.replaceAll(' ', ''), 'hex');

it('decides by the status, even if a long body never ends', async () => {
  const endless = (status: number) =>
    withDestination(
      (_, response) => response.writeHead(status).write('no'.repeat(3_000_000)),
      (post) => post('ndjson'),
    );
  expect(await endless(200)).toEqual({});
  expect(await endless(401)).toMatchObject(refusal('permanent', 'returned 401 Unauthorized: no'));
});

it('does not take an unfinished response for a receipt', async () => {
  const answer = await withDestination(
    (_, response) => response.write('o'),
    (post) => post('ndjson'),
    100,
  );
  expect(answer).toMatchObject(refusal('transient', 'did not respond within 0.1 s'));
});

it('lets no request wait for others to the same host', () => {
  let count = 0;
  return withDestination(
    (_, response) => ++count === 40 && response.end(),
    async (post) => expect(await Promise.race(Array.from({ length: 40 }, () => post('ndjson')))).toEqual({}),
  );
});

it('follows no redirect', async () => {
  expect(await answerTo('ndjson', 307, '', { location: '/other' })).toMatchObject(
    refusal('permanent', 'not followed'),
  );
});

it.each([
  'bad token 0123456789ABCDEF',
  'token …89abcdef',
  'pin 4711',
  'wrong password hunter2',
  'no /in/path-secret',
  'query+value',
  `${'.'.repeat(295)}0123456789`,
])('quotes no response that repeats a secret (%#)', async (body) => {
  expect((await answerTo('ndjson', 403, body)).refusal!.message).toBe(
    'The destination returned 403 Forbidden',
  );
});

it.each(FORMATS)('reads Retry-After, up to an hour (%s)', async (format) => {
  const date = 'Sun, 01 Mar 2020 12:00:00 GMT';
  for (const [status, value, kind, retryAfterMs] of [
    [429, '7', 'throttled', 7_000],
    [503, 'Sun, 01 Mar 2020 12:01:30 GMT', 'transient', 90_000],
    [503, '99999999999', 'transient', 3_600_000],
    [502, 'soon', 'transient', 0],
    [504, '0', 'transient', 0],
  ] as const)
    expect((await answerTo(format, status, '', { 'retry-after': value, date })).refusal).toMatchObject({
      kind,
      retryAfterMs,
    });
});

it('expects status 500 to pass for NDJSON, but not for OTLP', async () => {
  expect(await answerTo('ndjson', 500)).toMatchObject(refusal('transient'));
  expect(await answerTo('otlp', 500, hex('08 0d 12 02 6e6f'))).toMatchObject(
    refusal('permanent', 'Error: no'),
  );
});

it.each([
  hex('0a 07 08 01 12 03 6f6c64'),
  '{"partialSuccess":{"rejectedLogRecords":"1","errorMessage":"old"}}',
  '{"partial_success":{"rejected_log_records":1,"error_message":"old"}}',
])('fails if an OTLP receiver rejects a record (%#)', async (body) => {
  expect(await answerTo('otlp', 200, body)).toMatchObject(
    refusal('permanent', 'rejected 1 of 2 events: old'),
  );
});

it('accepts a partial success without rejected records, and returns its warning', async () => {
  for (const [status, body] of [[200, hex('0a00')], [202, '{}'], [204]] as const)
    expect(await answerTo('otlp', status, body)).toEqual({});
  expect(await answerTo('otlp', 200, hex('0a 05 12 03 6f6c64'))).toEqual({
    warning: 'The destination accepted the events with a warning: old',
  });
});

it.each(['<html>Sign in</html>', hex('0a 07 08 01')])(
  'does not take other bodies for an OTLP response (%#)',
  async (body) => {
    expect(await answerTo('otlp', 200, body)).toMatchObject(refusal('permanent', 'no OTLP response'));
  },
);

it.each([
  ['informational responses', '', 'HTTP/1.1 102 \r\n\r\n'],
  ['blank lines', '', '\r\n'],
  ['a chunk size', 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n', '0'],
])('stops reading a megabyte of %s', async (_, start, part) => {
  const flood: RequestListener = ({ socket }) => socket.write(start + part.repeat(1e6 / part.length));
  expect(await withDestination(flood, (post) => post('ndjson'), 5_000)).toMatchObject(
    refusal('transient', 'too long'),
  );
});

it('limits each response of a connection separately', () => {
  const sockets = new Set<unknown>();
  return withDestination(
    ({ socket }, response) => {
      sockets.add(socket);
      response.end(Buffer.alloc(60_000));
    },
    async (post) => {
      for (let count = 0; count < 20; count++) expect(await post('ndjson')).toEqual({});
      expect(sockets.size).toBeLessThan(4);
    },
  );
});

it('sends nothing if the events expire while it connects', async () => {
  const listener = jest.fn<unknown, Parameters<RequestListener>>((_, response) => response.end());
  const server = createServer(listener);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const now = jest.spyOn(Date, 'now').mockReturnValue(1);
  function resolve(): Promise<string[]> {
    return new Promise((done) =>
      setTimeout(() => {
        now.mockReturnValue(3);
        done(['127.0.0.1']);
      }, 10),
    );
  }
  const { post, close } = createPoster(20_000, { ...OPTIONS, resolve, env: {} });
  const answer = await post(
    readDestination(`http://siem.test:${boundPort(server)}`, [], 'ndjson'),
    { events: [Uint8Array.of(0)], first: 0, last: 0, checkpoint: undefined, freshUntil: 2 },
    new AbortController().signal,
  );
  now.mockRestore();
  await close();
  server.close().closeAllConnections();
  expect(answer).toMatchObject(refusal('expired'));
  expect(listener).not.toHaveBeenCalled();
});
