// Tests the OTLP receiver with the OpenTelemetry SDK and with `inject`.
import { createServer, request as send, type Server } from 'node:http';
import { gzipSync } from 'node:zlib';
import { OTLPLogExporter as JsonExporter } from '@opentelemetry/exporter-logs-otlp-http';
import { OTLPLogExporter as ProtobufExporter } from '@opentelemetry/exporter-logs-otlp-proto';
import { BatchLogRecordProcessor, LoggerProvider, type LogRecordExporter } from '@opentelemetry/sdk-logs';
import { type LightMyRequestResponse } from 'fastify';
import { LIST_ENTRIES_MAX } from '../../../core/protocol/proofs/list-proof.ts';
import { decodeUtf8, encodeHex } from '../../../core/crypto/encoding.ts';
import { QedError } from '../../../core/base/errors.ts';
import { PRESETS } from '../../administration/label-rules/presets.ts';
import { readProtobuf, writeProtobuf } from '../otlp/protobuf.ts';
import { API_KEY, withTestServer } from '../../../../testutils/fixtures/test-server.ts';
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';

const JSON_TYPE = 'application/json';
const PROTOBUF = 'application/x-protobuf';

let api: TestApi;
beforeEach(async () => (api = await openTestApi()));
afterEach(() => api.close());

interface StoredEvent {
  readonly body: unknown;
  readonly attributes: Readonly<Record<string, unknown>>;
}

async function storedEvents(): Promise<StoredEvent[]> {
  const { version = -1, payloads } = api.node.reader;
  const rows = await payloads(Array.from({ length: version + 1 }, (_, at) => at));
  return rows.map((row) => JSON.parse(decodeUtf8(row!.payload)!) as StoredEvent);
}

/** All events of a server, in order. */
async function* servedEvents(url: string): AsyncGenerator<StoredEvent> {
  for (let from = 0; ;) {
    const response = await fetch(`${url}/events?from=${from}&limit=${LIST_ENTRIES_MAX}`, {
      headers: { 'api-key': API_KEY },
    });
    if (!response.ok) return;
    const { entries } = (await response.json()) as { entries: { version: number; event?: string }[] };
    for (const { event } of entries) if (event !== undefined) yield JSON.parse(event) as StoredEvent;
    if (entries.length === 0) return;
    from = entries.at(-1)!.version + 1;
  }
}

function inject(
  payload: Uint8Array | string,
  headers: Readonly<Record<string, string>> = {},
): Promise<LightMyRequestResponse> {
  const body = typeof payload === 'string' ? payload : Buffer.from(payload);
  return api.app.inject({
    method: 'POST',
    url: '/v1/logs',
    payload: body,
    headers: { 'content-type': PROTOBUF, ...headers },
  });
}

function exportOf(records: readonly object[]): string {
  return JSON.stringify({ resourceLogs: [{ scopeLogs: [{ logRecords: records }] }] });
}

const said = (text: string, more: object = {}) => ({ body: { stringValue: text }, ...more });
const by = (user: string) => ({ attributes: [{ key: 'enduser.id', value: { stringValue: user } }] });

/** A proxy that drops the responses whose numbers are in `lost`. */
async function withLossyProxy(
  target: string,
  lost: readonly number[],
  work: (url: string) => Promise<void>,
): Promise<void> {
  let count = 0;
  const way: Server = createServer((request, response) => {
    const options = { method: 'POST', headers: request.headers, agent: false };
    const onward = send(`${target}${request.url!}`, options, (upstream) => {
      count += 1;
      if (lost.includes(count)) {
        upstream.resume();
        response.writeHead(503, { 'retry-after': '1' }).end();
      } else {
        response.writeHead(upstream.statusCode!, upstream.headers);
        upstream.pipe(response);
      }
    });
    request.pipe(onward);
  });
  await new Promise<void>((resolve) => way.listen(0, '127.0.0.1', resolve));
  const { port } = way.address() as { port: number };
  try {
    await work(`http://127.0.0.1:${port}/v1/logs`);
  } finally {
    way.closeAllConnections();
    way.close();
  }
}

describe('the OpenTelemetry SDK', () => {
  async function log(exporter: LogRecordExporter, count: number): Promise<void> {
    const options = { exporter, maxQueueSize: count, maxExportBatchSize: Math.min(count, 500) };
    const provider = new LoggerProvider({ processors: [new BatchLogRecordProcessor(options)] });
    const logger = provider.getLogger('payments');
    for (let number = 0; number < count; number++) {
      const attributes = { 'enduser.id': `user${number % 10}`, number };
      logger.emit({ body: 'paid', severityText: 'INFO', attributes, timestamp: 1_770_000_000_000 + number });
    }
    await provider.shutdown();
  }
  const compression = 'gzip' as never;

  it('logs OTLP_RECORDS (default 1,500) records at least once despite lost responses', async () => {
    const count = Number(process.env['OTLP_RECORDS'] ?? 1_500);
    const headers = { 'api-key': API_KEY };
    await withTestServer(async (served) => {
      await withLossyProxy(served.url, [2, 30], (url) =>
        log(new ProtobufExporter({ url, headers, compression }), count),
      );
      const seen = new Uint8Array(count);
      for await (const { attributes } of servedEvents(served.url)) seen[attributes['number'] as number]! += 1;
      expect(seen.every((times) => times >= 1)).toBe(true);
    });
  });

  it('logs the same events from JSON and protobuf, except for the observed time', async () => {
    const target = await api.app.listen({ host: '127.0.0.1', port: 0 });
    await withLossyProxy(target, [], async (url) => {
      await log(new ProtobufExporter({ url }), 3);
      await log(new JsonExporter({ url }), 3);
    });
    const events = (await storedEvents()).map((event) => ({ ...event, observedTimeUnixNano: undefined }));
    expect(events.length).toBe(6);
    expect(events.slice(3)).toEqual(events.slice(0, 3));
    expect(events[0]).toMatchObject({ body: 'paid', scope: { name: 'payments' }, severityText: 'INFO' });
  });
});

describe('POST /v1/logs', () => {
  it('logs each of several identical requests', async () => {
    const send = () =>
      inject(exportOf([said('failed login', { timeUnixNano: '1' })]), { 'content-type': JSON_TYPE });
    await Promise.all([send(), send()]);
    await send();
    expect(await storedEvents()).toHaveLength(3);
  });

  it('skips the logged parts when a failed request is retried', async () => {
    const { add } = api.node.writer;
    let calls = 0;
    const failSecond: typeof add = (...request) =>
      ++calls === 2 ? Promise.reject(new QedError('busy', 'not now')) : add(...request);
    Object.assign(api.node.writer, { add: failSecond });
    const body = exportOf(['a', 'b', 'c'].map((text) => said(text.repeat(800_000))));
    for (const status of [503, 200])
      expect((await inject(body, { 'content-type': JSON_TYPE })).statusCode).toBe(status);
    expect(await storedEvents()).toHaveLength(3);
  });

  it('splits a large export and deduplicates its retry by key', async () => {
    // Two parts by size; shipper-requests.test.ts splits by count.
    const texts = ['a', 'b', 'c'].map((text) => text.repeat(700_000));
    const body = gzipSync(exportOf(texts.map((text) => said(text, by('alice')))));
    const headers = { 'content-type': JSON_TYPE, 'content-encoding': 'gzip', 'idempotency-key': 'k' };
    for (let time = 0; time < 2; time++) {
      const response = await inject(body, headers);
      expect([response.statusCode, response.body]).toEqual([200, '{}']);
    }
    expect((await storedEvents()).map(({ body: text }) => text)).toEqual(texts);
  });

  it('deduplicates a retry after the label rules change', async () => {
    const body = exportOf([said('a', by('alice')), said('b')]);
    const headers = { 'content-type': JSON_TYPE, 'idempotency-key': 'k' };
    await inject(body, headers);
    await api.app.inject({ method: 'POST', url: '/rules', payload: { rules: PRESETS.opentelemetry } });
    expect((await inject(body, headers)).statusCode).toBe(200);
    expect(await storedEvents()).toMatchObject([
      { body: 'a' },
      { body: 'b' },
      { rules: PRESETS.opentelemetry },
    ]);
  });

  it('logs a record that is too deep as invalid', async () => {
    const deep = `${'{"arrayValue":{"values":['.repeat(20_000)}${']}}'.repeat(20_000)}`;
    const body = exportOf([said('a'), { body: 'deep' }]).replace('"deep"', deep);
    const response = await inject(body, { 'content-type': JSON_TYPE });
    expect(response.json()).toEqual({ partialSuccess: { errorMessage: expect.any(String) as string } });
    expect(await storedEvents()).toMatchObject([
      { body: 'a' },
      { 'qed:invalid': { error: expect.stringContaining('nesting') as string } },
    ]);
  });

  it('logs oversized and invalid records in their place', async () => {
    const records = [said('a'), said('x'.repeat(1024 * 1024)), said('b\ud800'), { severityText: 1 }];
    const response = await inject(exportOf(records), { 'content-type': JSON_TYPE });
    expect(response.json()).toEqual({
      partialSuccess: { errorMessage: expect.stringContaining('truncated') as string },
    });
    expect(await storedEvents()).toMatchObject([
      { body: 'a' },
      { body: expect.stringMatching(/^"x+$/) as string, 'qed:truncated': {} },
      { 'qed:invalid': { json: JSON.stringify(records[2]) } },
      { 'qed:invalid': { json: '{"severityText":1}' } },
    ]);
  });

  it('accepts an empty export', async () => {
    const response = await inject('');
    expect([response.statusCode, response.headers['content-type'], response.body]).toEqual([
      200,
      PROTOBUF,
      '',
    ]);
  });

  it.each([
    ['invalid protobuf', 'abc', {}, 400],
    ...['resourceLogs', 'resource_logs'].map((name): [string, string, Record<string, string>, number] => [
      `records that a second field ${name} would replace`,
      `{"${name}":[{"scopeLogs":[{"logRecords":[{}]}]}],"resourceLogs":[]}`,
      { 'content-type': 'application/json' },
      400,
    ]),
    ['invalid gzip', 'abc', { 'content-encoding': 'gzip' }, 400],
    ['an unknown encoding', 'abc', { 'content-encoding': 'br' }, 415],
    ['another media type', 'abc', { 'content-type': 'application/octet-stream' }, 415],
    [
      'an oversized decompressed body',
      gzipSync(new Uint8Array(17 * 1024 * 1024)),
      { 'content-encoding': 'gzip' },
      413,
    ],
  ])('permanently rejects %s', async (_what, body, headers, status) => {
    const response = await inject(body, headers);
    expect([response.statusCode, response.headers['retry-after']]).toEqual([status, undefined]);
    if (response.headers['content-type'] !== PROTOBUF)
      expect(response.json()).toEqual({ message: expect.any(String) as string });
    // Status.message and Scope.version are both field 2, so it can be decoded as a Scope.
    else expect(readProtobuf('Scope', new Uint8Array(response.rawPayload)).version).toMatch(/\w+ \w+/);
  });

  it.each(['busy', 'no-leader', 'outcome-unknown', 'diverged', 'store-corrupt', 'bug'] as const)(
    'lets the exporter retry when the node returns %s',
    async (code) => {
      Object.assign(api.node.writer, { add: () => Promise.reject(new QedError(code, 'not now')) });
      const response = await inject(exportOf([said('a')]), { 'content-type': JSON_TYPE });
      expect([response.statusCode, response.headers['retry-after']]).toEqual([503, '1']);
    },
  );

  it('requires an API key if appends do', async () => {
    const { app, close } = await openTestApi({
      api: {
        access: () => ({
          keys: [{ name: 'a', digest: new Uint8Array(32), scopes: ['append'] }],
        }),
      },
    });
    const response = await app.inject({
      method: 'POST',
      url: '/v1/logs',
      payload: 'x',
      headers: { 'content-type': PROTOBUF },
    });
    expect(response.statusCode).toBe(401);
    await close();
  });
});

it('logs the bytes of an invalid protobuf record, and returns a warning', async () => {
  const record = writeProtobuf({ 3: Uint8Array.of(255) });
  const response = await inject(writeProtobuf({ 1: writeProtobuf({ 2: writeProtobuf({ 2: record }) }) }));
  expect(encodeHex(new Uint8Array(response.rawPayload))).toMatch(/^0a..12/);
  expect(await storedEvents()).toMatchObject([{ 'qed:invalid': { protobuf: 'GgH/' } }]);
});
