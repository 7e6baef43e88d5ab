// Runs the real Caddy on deploy/Caddyfile, on a free port, with a CA that only the test trusts.
import { readFileSync } from 'node:fs';
import { type IncomingHttpHeaders, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { freePort } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';
import { findProgram } from '../harness/find-program.ts';
import { type Processes, type RunningProcess } from '../harness/processes.ts';

const CADDYFILE = join(import.meta.dirname, '../../../deploy/Caddyfile');
const executable = findProgram('caddy');

/** The reason to skip a test, for `itUnless`. */
export const noCaddy = executable === undefined && 'there is no caddy: install the package caddy';

export interface ProxyRequest {
  readonly method?: string;
  readonly headers?: OutgoingHttpHeaders;
  readonly body?: string | undefined;
}

export interface ProxyResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

export interface Caddy {
  /** The public address. A browser needs `ignoreHTTPSErrors`. */
  readonly url: string;
  /** The CA's certificate, for NODE_EXTRA_CA_CERTS and CURL_CA_BUNDLE. */
  readonly caPath: string;
  readonly process: RunningProcess;
  /** Sends the path exactly as given, which `fetch` would normalize. */
  readonly send: (path: string, request?: ProxyRequest) => Promise<ProxyResponse>;
}

/**
 * Resolves once the proxy serves HTTPS. `variables` are those of the Caddyfile, such as NODE_ADDR.
 * DOMAIN defaults to localhost with a free port. A second start in `directory` keeps the CA.
 */
export async function startCaddy(
  processes: Processes,
  directory: string,
  variables: Readonly<Record<string, string>>,
): Promise<Caddy> {
  if (noCaddy) throw new Error(noCaddy);
  const domain = variables['DOMAIN'] ?? `localhost:${await freePort()}`;
  const url = `https://${domain}`;
  const caPath = join(directory, 'caddy/pki/authorities/local/root.crt');
  const folders = { HOME: directory, XDG_DATA_HOME: directory, XDG_CONFIG_HOME: directory };
  const env = { ...variables, ...folders, DOMAIN: domain };
  const process = processes.start(['run', '--config', CADDYFILE], { executable, env });

  const send: Caddy['send'] = async (path, { body, ...rest } = {}) => {
    const options = { ...rest, path, ca: readFileSync(caPath), servername: 'localhost', agent: false };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request(url, options, resolve).on('error', reject).end(body);
    });
    return { status: response.statusCode!, headers: response.headers, text: String(await buffer(response)) };
  };
  await until('Caddy has its certificate', () => {
    if (!process.isRunning()) throw new Error(`Caddy has exited: ${process.output()}`);
    return send('/no-route').then(Boolean, () => false);
  });
  return { url, caPath, process, send };
}
