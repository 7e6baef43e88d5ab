import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { withProcesses } from '../../testutils/e2e/harness/processes.ts';

const DRAINED = {
  range: 2,
  label: 'gateway:2',
  next: 3,
  acknowledged: 3,
  waiting: 0,
  retained: 0,
  lostAt: null,
  bytes: 0,
  bytesMax: 1024,
  failingSince: null,
  trouble: null,
  refused: 0,
  alerts: 0,
};

it.each([
  [{}, 0, 'Delivered 3 of 3 events'],
  [{ lostAt: 0 }, 2, 'missing from the log'],
  [{ refused: 1 }, 2, 'Delivered 2 of 3 events'],
  [{ alerts: 1 }, 2, 'a wrong time'],
])('drain exits with 0 only if every event is proven as sent: %j', (changes, code, text) =>
  withProcesses(async ({ start }) => {
    const server = createServer((_request, response) =>
      response.setHeader('content-type', 'application/json').end(JSON.stringify({ ...DRAINED, ...changes })),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    try {
      const { port } = server.address() as AddressInfo;
      const drain = start(`gateway drain --gateway-endpoint http://127.0.0.1:${port}`);
      expect(await drain.ended).toBe(code);
      expect(drain.output()).toContain(text);
    } finally {
      server.close();
    }
  }),
);

it.each([
  ['is draining', { isDraining: true }, /has not finished[^]*the log is down/],
  ['has seen no failure', { isDraining: true, failingSince: null }, /Log: +no delivery failure detected/],
  ['is not draining', { isDraining: false }, /cannot reach/],
  ['does not respond', undefined, /cannot reach/],
])('drain exits with 2 after a timeout if the gateway %s', (_name, changes, text) =>
  withProcesses(async ({ start }) => {
    const backlog = { ...DRAINED, acknowledged: 1, waiting: 2, failingSince: 0, trouble: 'the log is down' };
    const server = createServer((request, response) => {
      if (request.url !== '/status' || !changes) return;
      response.setHeader('content-type', 'application/json').end(JSON.stringify({ ...backlog, ...changes }));
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    try {
      const { port } = server.address() as AddressInfo;
      const drain = start(`gateway drain --gateway-endpoint http://127.0.0.1:${port} --timeout 2`);
      expect(await drain.ended).toBe(2);
      expect(drain.output()).toMatch(text);
    } finally {
      server.close().closeAllConnections();
    }
  }),
);

it('drain rejects a list, because one gateway cannot report for another', () =>
  withProcesses(async ({ start }) => {
    const drain = start('gateway drain --gateway-endpoint 127.0.0.1:1,127.0.0.1:2');
    expect(await drain.ended).toBe(64);
  }));
