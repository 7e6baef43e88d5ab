// A whole server on real sockets: addresses, TLS, slow clients, many clients, stopping and metrics.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import net from 'node:net';
import { text } from 'node:stream/consumers';
import tls from 'node:tls';
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { anyPort, serverOptions } from '../../../testutils/fixtures/servers.ts';
import { freePort, withTempDir } from '../../../testutils/fixtures/temp.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { directTransport, httpRequest } from '../../core/base/http/http-client.ts';
import { decodeJson } from '../../core/crypto/encoding.ts';
import { singleKey } from '../http-toolkit/auth.ts';
import { makeCertificates } from '../http-toolkit/certificates.ts';
import { formatAddress, isLoopback, parseAddress } from '../http-toolkit/listen.ts';
import { startServer, type Server, type ServerOptions } from './server.ts';

function withServer(more: Partial<ServerOptions>, work: (server: Server) => Promise<void>): Promise<void> {
  return withTempDir(async (path) => {
    const server = await startServer(serverOptions(path, more));
    try {
      await work(server);
    } finally {
      await server.close();
    }
  });
}

const urlOf = (address: string | null): string => `http://${address ?? ''}`;
const portOf = (address: string | null): number => Number(address?.split(':').at(-1));

describe('addresses', () => {
  const good = [
    ['127.0.0.1:8800', '127.0.0.1', 8800, true],
    [':8800', undefined, 8800, false],
    ['localhost:0', 'localhost', 0, true],
    ['[::1]:80', '::1', 80, true],
    ['[fe80::1]:65535', 'fe80::1', 65_535, false],
    ['example.org:1', 'example.org', 1, false],
    ['0.0.0.0:1', '0.0.0.0', 1, false],
    ['127.8.9.10:1', '127.8.9.10', 1, true],
  ] as const;
  for (const [text, host, port, loopback] of good) {
    it(`parses ${text}`, () => {
      expect(parseAddress(text, '--x')).toEqual({ host, port });
      expect(formatAddress({ host, port })).toBe(text);
      expect(isLoopback({ host })).toBe(loopback);
    });
  }
  for (const text of [
    '',
    '8800',
    ':',
    ':x',
    'a:b:1',
    '::1:80',
    '[::1]',
    ':65536',
    ':-1',
    ' :1',
    'http://a:1',
    'a:1/',
  ]) {
    it(`rejects ${JSON.stringify(text)}`, () =>
      expect(codeOf(() => parseAddress(text, '--x'))).toBe('option-malformed'));
  }

  it('falls back to another port only for default ports', async () => {
    const taken = net.createServer().listen(0, '127.0.0.1');
    await once(taken, 'listening');
    const address = { host: '127.0.0.1', port: (taken.address() as net.AddressInfo).port };
    const wanted = { address, flag: '--metrics-addr', allowPortFallback: true };
    await withServer({ metrics: wanted }, ({ addresses }) => {
      expect(portOf(addresses.metricsAddr)).not.toBe(address.port);
      return Promise.resolve();
    });
    const rejected = withServer({ http: { ...wanted, flag: '--http-addr', allowPortFallback: false } }, () =>
      Promise.resolve(),
    );
    await expect(rejected).rejects.toMatchObject({
      code: 'address-taken',
      message: `--http-addr: 127.0.0.1:${address.port} is already in use`,
    });
    taken.close();
  });

  it('listens on all interfaces without a host', async () => {
    const everywhere = { ...anyPort, address: { host: undefined, port: 0 } };
    await withServer({ http: everywhere }, async ({ addresses }) => {
      expect(addresses.httpAddr).toMatch(/^:\d+$/);
      const response = await fetch(`http://127.0.0.1${addresses.httpAddr ?? ''}/healthcheck`);
      expect(await response.json()).toEqual({ status: 'ready' });
    });
  });
});

it('serves the API, management and metrics on separate ports', () =>
  withServer({ access: () => ({ keys: [singleKey('k')] }) }, async ({ addresses, node }) => {
    const { httpAddr, mgmtAddr, metricsAddr } = addresses;
    for (const address of [httpAddr, mgmtAddr, metricsAddr]) {
      expect((await fetch(`${urlOf(address)}/healthcheck`)).status).toBe(200);
    }
    for (const address of [httpAddr, mgmtAddr]) {
      const info: unknown = await (await fetch(`${urlOf(address)}/info`)).json();
      expect(info).toMatchObject({ ...addresses, nodeId: node.identity.nodeId, software: 'qed test' });
    }
    expect((await fetch(`${urlOf(mgmtAddr)}/events/0`)).status).toBe(404);
    expect((await fetch(`${urlOf(httpAddr)}/metrics`)).status).toBe(404);
    const request = { method: 'POST', headers: { 'api-key': 'k' } };
    for (const path of ['/keys', '/erasures', '/rules', '/retention']) {
      expect((await fetch(urlOf(httpAddr) + path, request)).status).not.toBe(404);
      expect(await (await fetch(urlOf(mgmtAddr) + path, request)).text()).toContain('Check the port');
    }
  }));

it('exports metrics', () =>
  withServer({}, async ({ addresses }) => {
    const api = urlOf(addresses.httpAddr);
    const post = (path: string, body: unknown) =>
      fetch(api + path, {
        method: 'POST',
        body: JSON.stringify(body),
        headers: { 'content-type': 'application/json' },
      });
    await post('/events/bulk', { events: ['a', 'b', 'a'] });
    await post('/proofs/membership', { event: 'a' });
    await post('/proofs/membership', { event: 'c' });
    await post('/proofs/incremental', { start: 0, end: 2 });
    await post('/events', { event: 1 });
    const response = await fetch(`${urlOf(addresses.metricsAddr)}/metrics`);
    expect(response.headers.get('content-type')).toContain('text/plain');
    const lines = (await response.text()).split('\n');
    for (const line of [
      'qed_events_added_total 3',
      'qed_log_events 3',
      'qed_distinct_events 2',
      'qed_ready 1',
      'qed_waiting_events 0',
      'qed_waiting_bytes 0',
      'qed_batch_events_sum 3',
      'qed_commit_seconds_count 1',
      'qed_proofs_total{kind="presence"} 1',
      'qed_proofs_total{kind="absence"} 1',
      'qed_proofs_total{kind="incremental"} 1',
      'qed_request_seconds_count{route="/events",method="POST",status="400"} 1',
    ]) {
      expect(lines).toContain(line);
    }
    expect(lines.find((line) => line.startsWith('qed_storage_bytes{part="log"}'))).toMatch(/ [1-9]\d*$/);
    for (const name of ['qed_applied_index', 'qed_committed_index'])
      expect(lines.find((line) => line.startsWith(name))).toMatch(/ [1-9]\d*$/);
    const documented = Array.from(
      readFileSync('docs/reference/metrics.md', 'utf8')
        .split('\n## Gossip\n')[0]!
        .matchAll(/^\| `(?!qed_(?:archive|evicted|unpurged))(\w+)`/gm),
      ([, name]) => name,
    );
    const names = lines.filter((line) => line.startsWith('# TYPE qed_')).map((line) => line.split(' ')[2]);
    expect(documented.sort()).toEqual(names.sort());
  }));

describe('TLS', () => {
  const certificate = async (days: number) => {
    const { authority, server } = await makeCertificates({
      hosts: ['localhost', '127.0.0.1'],
      days,
      now: Date.now(),
    });
    return { ca: authority.certificate, pem: { cert: server.certificate, key: server.key } };
  };

  /**
   * The expiry date of the server's certificate. Connecting fails if it is not valid for 127.0.0.1.
   */
  const shown = async (port: number, ca: string): Promise<string> => {
    const socket = tls.connect({ port, host: '127.0.0.1', servername: 'localhost', ca });
    await once(socket, 'secureConnect');
    const { valid_to: end } = socket.getPeerCertificate();
    socket.destroy();
    return end;
  };

  it('closes a connection without a handshake', async () => {
    const options = { tls: (await certificate(10)).pem, httpLimits: { headersMs: 100 } };
    await withServer(options, async ({ addresses }) => {
      await once(net.connect(portOf(addresses.httpAddr), '127.0.0.1').resume(), 'close');
    });
  });

  it('responds to probes as not ready while it waits to join', () =>
    withTempDir(async (path) => {
      const { ca, pem } = await certificate(10);
      const onFreePort = async () => ({ ...anyPort, address: { host: '127.0.0.1', port: await freePort() } });
      const http = await onFreePort();
      const management = await onFreePort();
      const metrics = await onFreePort();
      const forProxy = await onFreePort();
      const join = { addresses: [`127.0.0.1:${await freePort()}`], isTls: true };
      const stop = new AbortController();
      const starting = startServer(
        serverOptions(path, {
          http,
          public: forProxy,
          management,
          metrics,
          join,
          tls: pem,
          signal: stop.signal,
        }),
      ).catch(() => undefined);
      const get = async (url: string) => {
        const { status, bytes } = await httpRequest(url, { transport: directTransport({ tls: { ca } }) });
        return { http: status, ...(decodeJson(bytes) as object) };
      };
      const urls = [http, management, metrics].map(
        (one) => `${one === metrics ? 'http' : 'https'}://${formatAddress(one.address)}`,
      );
      try {
        await until('it responds', () => get(`${urls[2]}/livez`).then(Boolean, () => false));
        for (const url of urls) {
          expect(await get(`${url}/livez`)).toEqual({ http: 200, status: 'alive' });
          for (const probe of ['/readyz', '/healthcheck?x'])
            expect(await get(url + probe)).toMatchObject({ http: 503, status: 'not ready', code: 'busy' });
          expect(await get(`${url}/info`)).toMatchObject({ http: 503, code: 'busy' });
        }
        for (const path of ['/info', '/health', '/livez'])
          expect(await get(`https://${formatAddress(forProxy.address)}${path}`)).toEqual(
            await get(`${urls[0]}/info`),
          );
      } finally {
        stop.abort();
        await starting;
      }
      await expect(get(`${urls[0]}/livez`)).rejects.toThrow();
    }));

  it('renews the certificate at runtime', async () => {
    const first = await certificate(10);
    const second = await certificate(20);
    await withServer({ tls: first.pem, public: anyPort }, async ({ addresses, renewTls }) => {
      const port = portOf(addresses.httpAddr);
      const before = await shown(port, first.ca);
      await expect(shown(port, second.ca)).rejects.toThrow();
      renewTls(second.pem);
      expect(Date.parse(await shown(port, second.ca)) - Date.parse(before)).toBeGreaterThan(
        9 * 24 * 3600 * 1000,
      );
      expect(await shown(portOf(addresses.mgmtAddr), second.ca)).toBeTruthy();
      expect(await shown(portOf(addresses.publicAddr!), second.ca)).toBeTruthy();
    });
  });
});

describe('client limits', () => {
  it('times out slow requests', () =>
    withServer({ httpLimits: { headersMs: 100, requestMs: 200 } }, async ({ addresses }) => {
      const socket = net.connect(portOf(addresses.httpAddr), '127.0.0.1');
      socket.write(
        'POST /events HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: 100\r\n\r\n{',
      );
      const response = (await once(socket, 'data'))[0] as Buffer;
      expect(response.toString()).toMatch(/^HTTP\/1\.1 408 .*"code":"request-timeout"/s);
      socket.destroy();
    }));

  it('closes a connection after its timeout, even if the client does not', () =>
    withServer({ httpLimits: { headersMs: 100, requestMs: 200 } }, async ({ addresses }) => {
      const socket = net.connect({
        port: portOf(addresses.httpAddr),
        host: '127.0.0.1',
        allowHalfOpen: true,
      });
      await once(socket.resume(), 'end');
      // Only a write reveals that the peer has closed its socket.
      socket.write('GET /info HTTP/1.1\r\nx: ');
      const writer = setInterval(() => socket.write('a'), 50).unref();
      await once(socket, 'error');
      clearInterval(writer);
    }));

  it('rejects oversized headers and invalid HTTP', () =>
    withServer({}, async ({ addresses }) => {
      const rows = [
        [`GET / HTTP/1.1\r\nhost: localhost\r\nx: ${'x'.repeat(20_000)}\r\n\r\n`, 431],
        ['hello there\r\n\r\n', 400],
        ['GET / HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\n', 400],
        ['POST /add HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\nzz\r\n', 400],
      ] as const;
      for (const [request, status] of rows) {
        const socket = net.connect(portOf(addresses.httpAddr), '127.0.0.1');
        socket.write(request);
        const response = (await once(socket, 'data'))[0] as Buffer;
        expect(response.toString()).toMatch(new RegExp(`^HTTP/1\\.1 ${status} .*"code":"bad-request"`, 's'));
        socket.destroy();
      }
    }));

  it('does not reject a valid append because of the bytes that follow it', () =>
    withServer({}, async ({ addresses }) => {
      const socket = net.connect(portOf(addresses.httpAddr), '127.0.0.1');
      socket.write('POST /add HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n\r\nanot HTTP\r\n\r\n');
      expect(await text(socket)).toBe('');
    }));

  it('rate-limits by address', () =>
    withServer({ httpLimits: { rateMax: 5 } }, async ({ addresses }) => {
      const responses = await Promise.all(
        Array.from({ length: 12 }, () => fetch(`${urlOf(addresses.httpAddr)}/info`)),
      );
      const rejected = responses.filter(({ status }) => status === 429);
      expect(rejected.length).toBeGreaterThanOrEqual(2);
      expect(await rejected[0]!.json()).toMatchObject({ code: 'rate-limited' });
      expect(Number(rejected[0]!.headers.get('retry-after'))).toBeGreaterThan(0);
    }));
});

it('finishes in-flight requests on shutdown without waiting for idle connections', () =>
  withTempDir(async (path) => {
    const server = await startServer(serverOptions(path));
    const { httpAddr } = server.addresses;
    await fetch(`${urlOf(httpAddr)}/healthcheck`);
    const socket = net.connect(portOf(httpAddr), '127.0.0.1');
    socket.write(
      'POST /add HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\ncontent-length: 6\r\n\r\n',
    );
    expect(String((await once(socket, 'data'))[0])).toMatch(/^HTTP\/1\.1 100 /);
    const closed = server.close();
    socket.write('events');
    expect(String((await once(socket, 'data'))[0])).toMatch(/^HTTP\/1\.1 200 .*\r\n\r\n0$/s);
    await closed;
    await expect(fetch(`${urlOf(httpAddr)}/healthcheck`)).rejects.toThrow();
    const again = await startServer(serverOptions(path));
    expect(again.node.reader.version).toBe(0);
    await again.close();
  }));

it('closes remaining connections after the grace period', () =>
  withTempDir(async (path) => {
    const server = await startServer(serverOptions(path));
    const socket = net.connect(portOf(server.addresses.httpAddr), '127.0.0.1');
    socket.write(
      'POST /add HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\ncontent-length: 6\r\n\r\n',
    );
    await once(socket, 'data');
    const [closedByServer] = await Promise.all([once(socket, 'close'), server.close(50)]);
    expect(closedByServer).toBeDefined();
  }));
