// A listening node, and readers of its event stream.
import http from 'node:http';
import { once } from 'node:events';
import { type AddressInfo } from 'node:net';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';

/** The node that was opened last. */
export let api: TestApi;
const opened: TestApi[] = [];
export async function open(options: Parameters<typeof openTestApi>[0] = {}): Promise<TestApi> {
  api = await openTestApi(options);
  opened.push(api);
  return api;
}

export async function closeAll(): Promise<void> {
  for (const one of opened.splice(0)) await one.close();
}

export const names = (from: number, count: number): string[] =>
  Array.from({ length: count }, (_, i) => `event ${from + i}`);

/** Opens an event stream and collects its messages. */
export async function follow(query: string, headers: Record<string, string> = {}) {
  const { port } = api.app.server.address() as AddressInfo;
  const request = http.get({
    port,
    host: '127.0.0.1',
    path: `/events?${query}`,
    agent: false,
    headers: { accept: 'text/event-stream', ...headers },
  });
  const [response] = (await once(request, 'response')) as [http.IncomingMessage];
  let [text, rest] = ['', ''];
  const ids: number[] = [];
  const read = () =>
    response.setEncoding('utf8').on('data', (part: string) => {
      if (text.length < 10_000) text += part;
      const lines = (rest + part).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines) if (line.startsWith('id: ')) ids.push(Number(line.slice(4)));
    });
  const closed = new Promise<void>((resolve) => response.once('close', () => resolve()));
  response.on('error', () => undefined);
  return {
    response,
    read,
    closed,
    text: () => text,
    ids: () => ids,
    stop: () => request.destroy(),
  };
}

export const listening = (options: Parameters<typeof openTestApi>[0] = {}) =>
  open(options).then(({ app }) => app.listen({ port: 0, host: '127.0.0.1' }));

export const connections = () =>
  new Promise<number>((resolve, reject) =>
    api.app.server.getConnections((error, count) => (error ? reject(error) : resolve(count))),
  );
