// The demo's public address: a proxy that tampers with the node's responses after
// `POST /tamper/alter` or `/tamper/hide`, until `/tamper/off`. The node has no part in it.
import { once } from 'node:events';
import { createServer, request as send, type IncomingMessage, type ServerResponse } from 'node:http';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { errorTable, QedError } from '../../src/core/base/errors.ts';
import { fieldsOf, itemsOf } from '../../src/core/base/json.ts';
import { limitHeaders } from '../../src/server/http-toolkit/connections/header-limit.ts';
import { rejectCrossOrigin, rejectUnknownHost } from '../../src/server/http-toolkit/cors.ts';
import { errorBody } from '../../src/server/http-toolkit/create-server.ts';
import {
  formatAddress,
  reachableHost,
  reserve,
  type ListenConfig,
} from '../../src/server/http-toolkit/listen.ts';
import { TAMPER_MODES, tamperingOf, type TamperMode } from './tamper.ts';
import { addToolbar, TOOLBAR_FILES } from './toolbar.ts';

type Edit = (body: string) => string;

type Files = ReadonlyMap<string, { readonly type: string; readonly text: string }>;

/** The proxy also serves `files`, whose pages may embed the viewer. */
export async function startProxy(nodeUrl: string, wanted: ListenConfig, files: Files = new Map()) {
  let mode: TamperMode = 'off';

  async function handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    // The node sees only the proxy, so it cannot detect DNS rebinding.
    rejectUnknownHost(request, []);
    const path = request.url!.split('?')[0]!;
    const route = `${request.method} ${path}`;
    const chosen = TAMPER_MODES.find((one) => route === `POST /tamper/${one}`);
    const file = TOOLBAR_FILES.get(path) ?? files.get(path);
    if (chosen) {
      // The host is already checked.
      rejectCrossOrigin(request.headers, ['*']);
      mode = chosen;
      response.end(`tampering: ${mode}\n`);
    } else if (file) response.setHeader('content-type', file.type).end(file.text);
    else await forward(nodeUrl, request, response, editFor(route, mode, `http://${request.headers.host}`));
  }

  const server = createServer(
    limitHeaders((request, response) => {
      handle(request, response).catch((error: unknown) => sendError(response, error));
    }),
  );
  const { config, release } = await reserve(wanted);
  await release();
  await once(server.listen(config.address), 'listening');
  const host = reachableHost(config.address, '127.0.0.1');
  return {
    url: `http://${formatAddress({ ...config.address, host })}`,
    async close(): Promise<void> {
      server.close().closeAllConnections();
      await once(server, 'close');
    },
  };
}

function editFor(route: string, mode: TamperMode, origin: string): Edit | undefined {
  if (route === 'GET /') return (body) => addToolbar(body, mode);
  // The viewer talks only to a page whose origin the node lists, and the node cannot know this one.
  if (route === 'GET /info')
    return (body) => {
      const info = fieldsOf(JSON.parse(body));
      return JSON.stringify({ ...info, embedOrigins: [...itemsOf(info['embedOrigins']), origin] });
    };
  // Clients would otherwise discover the node, and bypass the proxy.
  if (route === 'GET /info/shards')
    return (body) => JSON.stringify({ ...fieldsOf(JSON.parse(body)), shards: {} });
  return tamperingOf(route, mode);
}

async function forward(url: string, request: IncomingMessage, response: ServerResponse, edit?: Edit) {
  // An edit needs the whole body, uncompressed.
  const { host: _host, 'accept-encoding': _encoding, 'if-none-match': _tag, ...headers } = request.headers;
  const upstream = await new Promise<IncomingMessage>((resolve, reject) => {
    const outgoing = send(url, { method: request.method, path: request.url, headers }, resolve);
    request.pipe(outgoing).on('error', reject);
    response.once('close', () => outgoing.destroy());
  });
  if (edit && upstream.statusCode === 200) {
    const body = Buffer.from(edit(await text(upstream)));
    const policy = upstream.headers['content-security-policy']?.toString();
    const framed = policy && {
      'content-security-policy': policy.replace("frame-ancestors 'none'", "frame-ancestors 'self'"),
    };
    response.writeHead(200, { ...upstream.headers, ...framed, 'content-length': body.length }).end(body);
  } else await pipeline(upstream, response.writeHead(upstream.statusCode!, upstream.headers));
}

function sendError(response: ServerResponse, error: unknown): void {
  if (error instanceof QedError) {
    response.writeHead(errorTable[error.code].status, { 'content-type': 'application/json' });
    response.end(JSON.stringify(errorBody(error)));
  } else response.destroy();
}
