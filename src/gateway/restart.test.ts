// A gateway that restarts on an existing spool.
import { cpSync, readdirSync, readFileSync, rmSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, withApi } from '../../testutils/fixtures/api-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { type Transport } from '../client/transport/transport.ts';
import { createGateway } from './gateway.ts';

it.each([
  [true, 'payload'],
  [false, undefined],
])('an event accepted with sendEvents %s keeps that setting', (sendEvents, text) =>
  withApi({ api: { access: administrators('admin') } }, (api) =>
    withTempDir(async (spool) => {
      const options = { to: ['http://log'], trust: api.node.identity.signer.vkey, apiKey: 'admin', spool };
      const transport: Transport = () => Promise.reject(new Error('connection refused'));
      const offline = await createGateway({ ...options, sendEvents, transport });
      await expect(offline.add('payload', { ...({ tennant: 'acme' } as object) })).rejects.toThrow(
        'unknown option',
      );
      await offline.add('payload').finally(offline.close);
      const gateway = await createGateway({
        ...options,
        sendEvents: !sendEvents,
        transport: injectTransport(api.app),
      });
      await gateway.drain().finally(gateway.close);
      expect(gateway.status().alerts).toBe(0);
      const texts = [];
      for await (const event of clientOf(api, { apiKey: 'admin' }).findByLabel('gateway:1'))
        texts.push(event.text);
      expect(texts).toEqual([text]);
    }),
  ),
);

it('rejects a spool that lost its newest writes after a crash', () =>
  withTempDir(async (directory) => {
    const [spool, copy] = [join(directory, 'spool'), join(directory, 'copy')];
    const transport: Transport = () => Promise.reject(new Error('connection refused'));
    const options = { to: ['http://127.0.0.1'], transport };
    const gateway = await createGateway({ ...options, spool });
    try {
      await gateway.add('x'.repeat(1000));
      const floor = (): string => readFileSync(join(spool, 'db', 'FLOOR'), 'utf8').split('\n')[1]!;
      // The first write is the initial state.
      await until('the write is recorded', () => floor() === '2');
      cpSync(join(spool, 'db'), join(copy, 'db'), { recursive: true });
    } finally {
      await gateway.close();
    }
    const wal = join(
      copy,
      'db',
      readdirSync(join(copy, 'db')).find((name) => name.endsWith('.log'))!,
    );
    truncateSync(wal, statSync(wal).size - 100);
    const rejection = { code: 'store-corrupt', hint: expect.stringContaining('spool') as unknown };
    await expect(createGateway({ ...options, spool: copy })).rejects.toMatchObject(rejection);
    rmSync(join(copy, 'db', 'FLOOR'));
    await (await createGateway({ ...options, spool: copy })).close();
  }));

it('does not start without trust, unless all nodes are on loopback', () =>
  withTempDir(async (spool) => {
    const started = createGateway({ to: ['http://127.0.0.1', 'http://log'], spool });
    await expect(started).rejects.toThrow('without a trust file');
  }));
