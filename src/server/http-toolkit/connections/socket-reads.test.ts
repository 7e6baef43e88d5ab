// A listener still serves on a version of Node whose internals have changed.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { Socket } from 'node:net';
import { connect } from 'node:tls';
import { pino } from 'pino';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { boundPort } from '../../../core/base/address.ts';
import { makeCertificates } from '../certificates.ts';
import { createApp } from '../create-server.ts';
import { Handshakes } from './handshakes.ts';
import { Pacer } from './pacer.ts';
import { missingInternals } from './socket-reads.ts';

/** The objects from which every socket gets its internals. */
function sharedInternals(): Record<'socket.parser' | 'socket._handle', object> {
  const socket = new Socket().connect({ host: 'probe.invalid', port: 1, lookup: () => undefined });
  createServer().emit('connection', socket);
  const { parser, _handle: handle } = socket as unknown as Record<'parser' | '_handle', object>;
  socket.destroy();
  return { 'socket.parser': parser.constructor, 'socket._handle': Object.getPrototypeOf(handle) as object };
}

/** Hides a member while `work` runs. Node's objects are shared with other test files. */
async function without<T>(owner: object, member: string, work: () => Promise<T>): Promise<T> {
  const original = Object.getOwnPropertyDescriptor(owner, member);
  Object.defineProperty(owner, member, { value: undefined, configurable: true });
  try {
    return await work();
  } finally {
    if (original) Object.defineProperty(owner, member, original);
    else Reflect.deleteProperty(owner, member);
  }
}

afterEach(() => jest.restoreAllMocks());

it('finds the internals in this version of Node', () => {
  expect(missingInternals()).toEqual([]);
});

it.each([
  ['socket.parser', 'kOnExecute'],
  ['socket._handle', 'readStart'],
  ['socket._handle', 'readStop'],
] as const)('warns, and serves without pacing, if %s has no %s', async (internal, member) => {
  const { server } = await makeCertificates({ hosts: ['127.0.0.1'], days: 1, now: Date.now() });
  const paced = [jest.spyOn(Pacer.prototype, 'add'), jest.spyOn(Handshakes.prototype, 'add')];
  const lines: string[] = [];
  const app = await without(sharedInternals()[internal], member, () =>
    createApp({
      access: () => ({ keys: [] }),
      logger: pino({ level: 'warn' }, { write: (line) => void lines.push(line) }),
      tls: { cert: server.certificate, key: server.key },
    }),
  );
  app.get('/', { config: { scope: 'verify' } }, () => 'ok');
  await app.listen({ host: '127.0.0.1', port: 0 });
  const client = connect({ host: '127.0.0.1', port: boundPort(app.server)!, rejectUnauthorized: false });
  try {
    let text = '';
    client.on('data', (data: Buffer) => (text += data.toString()));
    await once(client, 'secureConnect');
    client.write('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n'.repeat(2));
    await until('both pipelined requests succeed', () => text.split('200 OK').length === 3);
  } finally {
    client.destroy();
    await app.close();
  }
  expect(lines).toEqual([expect.stringContaining(`has changed ${internal};`)]);
  for (const add of paced) expect(add).not.toHaveBeenCalled();
});
