import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { boundPort } from '../../../core/base/address.ts';
import { openNamesRoute, shareAmongTenants } from './route.ts';

const { signal } = new AbortController();

async function replyTo(
  ids: readonly string[],
  respond: (response: ServerResponse) => unknown,
  timeoutMs = 20_000,
) {
  const server = createServer((_, response) => void respond(response));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { ask, close } = openNamesRoute(`http://127.0.0.1:${boundPort(server)}`, 'secret', timeoutMs);
  const reply = await ask('acme', ids, signal);
  await close();
  server.close().closeAllConnections();
  return reply;
}

it('takes only the IDs that it asked for, and only details that every receiver accepts', async () => {
  const known = {
    text: 'Alice',
    row: { id: 'forged', email: 'a@acme.example', phone: null, 'a.b': 'c', nested: {} },
    long: 'x'.repeat(1_024),
    surrogate: '\ud800',
    gone: null,
  };
  const body = JSON.stringify({ ...known, unasked: 'Bob' });
  const reply = await replyTo([...Object.keys(known), 'constructor'], (response) => response.end(body));
  expect(reply.kind === 'found' && [...reply.findings.values()]).toEqual([
    { name: 'Alice' },
    { email: 'a@acme.example' },
    ...['omitted', 'omitted', 'unknown', 'unknown'],
  ]);
});

it.each(['{}', '[]', 'null'])('takes %s to mean that no name is known', async (body) => {
  const reply = await replyTo(['u', 'length'], (response) => response.end(body));
  expect(reply.kind === 'found' && [...reply.findings.values()]).toEqual(['unknown', 'unknown']);
});

it.each([
  [200, '["Alice"]', 'failed', 'did not return a JSON object'],
  [200, '', 'failed', 'did not return a JSON object'],
  [500, 'Alice', 'failed', 'returned 500'],
  [503, '{}', 'unavailable', 'returned 503'],
  [307, '{}', 'failed', 'returned 307'],
  [200, '<p>Alice', 'failed', 'did not return a JSON object'],
  [200, ' '.repeat(300_000), 'too-large', 'sent too large a response'],
])('quotes nothing of a bad response with status %i', async (status, body, kind, reason) => {
  expect(await replyTo(['u'], (response) => response.writeHead(status).end(body))).toEqual({ kind, reason });
});

it('ends a response that never completes', async () => {
  expect(await replyTo(['u'], (response) => response.write('{'), 50)).toMatchObject({
    reason: 'did not respond within 0.05 s',
  });
});

it('keeps requests free for others, however many lookups are slow', async () => {
  let time = 0;
  let running = 0;
  let respond = (): Promise<unknown> => Promise.resolve((time += 500));
  const ask = shareAmongTenants(
    async () => {
      running++;
      await respond();
      running--;
      return { kind: 'found', findings: new Map() };
    },
    () => time,
  );
  async function begin(tenantOf: (n: number) => string): Promise<number> {
    for (let n = 0; n < 50; n++) void ask(tenantOf(n), [], signal);
    await nextTurn();
    return running;
  }
  await begin((n) => `slow${n}`);
  respond = () => new Promise(() => undefined);
  expect(await begin((n) => `slow${n}`)).toBe(8);
  expect(await begin(() => 'busy')).toBe(9);
  expect(await begin((n) => `other${n}`)).toBe(32);
});
