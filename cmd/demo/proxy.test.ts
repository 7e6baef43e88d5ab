import { get } from 'node:http';
import { createClient } from '../../src/client/index-node.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { API_KEY, useMemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { readListenAddress } from '../cli/daemon.ts';
import { startProxy } from './proxy.ts';

const EVENTS = ['{"name":"alice"}', 'alice paid', 'alice left'];

const withLog = useMemoryServer();

function withProxy(work: (url: string, nodeUrl: string, vkey: string) => Promise<void>): Promise<void> {
  return withLog(async ({ url, vkey }) => {
    const proxy = await startProxy(url, readListenAddress('--http-addr', undefined, 0));
    await work(proxy.url, url, vkey).finally(() => proxy.close());
  });
}

beforeAll(() =>
  withProxy(async (url, _nodeUrl, vkey) => {
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
    await client.addBulk(EVENTS, { labels: EVENTS.map(() => ['user:alice']) });
  }),
);

const tamper = async (url: string, mode: string, init?: RequestInit) =>
  (await fetch(`${url}/tamper/${mode}`, { method: 'POST', ...init })).status;
const run = (url: string, line: string) => runQed([...line.split(' '), '--endpoint', url, '-k', API_KEY]);

it.each(['alter', 'hide'])('fails verification after "%s", until it is undone', (mode) =>
  withProxy(async (url) => {
    for (const line of ['search alice', 'search label:user:alice', 'search alice --quick']) {
      await tamper(url, mode);
      const { exitCode, out, err } = await run(url, line);
      expect([line, exitCode, out + err]).toEqual([line, 1, expect.stringContaining('Verify: FAILED')]);
      expect(out).not.toContain('Mallory');
      await tamper(url, 'off');
      expect(await run(url, line)).toMatchObject({
        exitCode: 0,
        out: expect.stringContaining('alice') as string,
      });
    }
  }),
);

it('serves a well-formed forgery to a client that does not verify', () =>
  withProxy(async (url) => {
    await tamper(url, 'alter', { headers: { origin: url } });
    const response = await fetch(`${url}/events/0`, { headers: { authorization: `Bearer ${API_KEY}` } });
    expect(await response.json()).toMatchObject({ entries: [{ event: '{"name":"Mallory"}' }] });
  }));

it("forges the node's own answers to a search", () =>
  withProxy(async (url) => {
    const read = async (path: string): Promise<unknown> =>
      (await fetch(url + path, { headers: { 'api-key': API_KEY } })).json();
    await tamper(url, 'alter');
    expect(await read('/search?q=name=alice')).toMatchObject({ events: [{ json: { name: 'Mallory' } }] });
    expect(await read('/search/stats?by=name')).toHaveProperty('by.name.values.0.value', 'Mallory');
    await tamper(url, 'hide');
    expect(await read('/search')).toMatchObject({ events: [{ version: 1 }, { version: 0 }] });
    expect(await read('/search/stats')).toHaveProperty('count', 2);
  }));

it('rejects requests from other sites', () =>
  withProxy(async (url) => {
    for (const origin of ['https://evil.example', 'http://127.0.0.1:1', 'null'])
      expect(await tamper(url, 'hide', { headers: { origin } })).toBe(403);
    expect(await tamper(url, 'hide', { method: 'GET' })).toBe(404);
    const rebound = { method: 'POST', headers: { host: 'evil.example', origin: 'http://evil.example' } };
    const status = await new Promise((resolve) =>
      get(`${url}/tamper/hide`, rebound, (response) => resolve(response.resume().statusCode)),
    );
    expect(status).toBeGreaterThanOrEqual(400);
    expect((await run(url, 'search alice')).exitCode).toBe(0);
  }));

it('does not advertise the node, which cannot tamper', () =>
  withProxy(async (url, nodeUrl) => {
    expect(await (await fetch(`${url}/info/shards`)).json()).toHaveProperty('shards', {});
    expect(await tamper(nodeUrl, 'hide')).toBe(404);
  }));
