// The certificate of a server: --tls-cert and --tls-key, which are read again on SIGHUP.
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { type Server } from 'node:net';
import { createSecureContext } from 'node:tls';
import { type Logger } from 'pino';
import { type InferredOptionTypes } from 'yargs';
import { reasonOf } from '../../src/core/base/errors.ts';
import type { Tls } from '../../src/server/http-toolkit/create-server.ts';
import { setCertificate } from '../../src/server/http-toolkit/listen.ts';
import { reloadEach } from './daemon.ts';
import { readText, usage } from './flags.ts';
import { type ProcessContext } from './process-context.ts';

export const tlsOptions = {
  'tls-cert': { type: 'string', describe: 'Certificate, PEM; read again on SIGHUP' },
  'tls-key': { type: 'string', describe: 'Key of the certificate, PEM' },
} as const;

type TlsFlags = InferredOptionTypes<typeof tlsOptions>;

/** The TLS settings of a command that has one listener at a time. */
export interface ListenerTls {
  readonly scheme: 'http' | 'https';
  /** The last valid certificate, or undefined without TLS. */
  readonly current: () => Tls | undefined;
  /** Keeps this server's certificate current, instead of the previous server's. */
  readonly attach: (server: Server) => void;
}

/** Reads the certificate now, and on every SIGHUP until the command ends. */
export function watchTls(
  flags: TlsFlags,
  logger: Logger,
  { defer }: Pick<ProcessContext, 'defer'>,
): ListenerTls {
  let tls = readTls(flags);
  let attached: Server | undefined;

  function attach(server: Server): void {
    attached = server;
    if (tls) setCertificate(server, tls);
  }

  function reload(): void {
    reloadEach(logger, {
      certificates() {
        tls = readTls(flags);
        if (attached) attach(attached);
      },
    });
  }

  // Without a certificate, closing the terminal still ends the command.
  if (tls) {
    process.on('SIGHUP', reload);
    defer(() => void process.off('SIGHUP', reload));
  }
  return { scheme: tls ? 'https' : 'http', current: () => tls, attach };
}

export function readTls(flags: TlsFlags): Tls | undefined {
  const { 'tls-cert': certPath, 'tls-key': keyPath } = flags;
  if (certPath === undefined && keyPath === undefined) return undefined;
  if (certPath === undefined || keyPath === undefined) {
    throw usage('--tls-cert and --tls-key must be used together', {
      hint: 'Make both with: qed generate certs',
    });
  }
  const tls = { cert: readPem(certPath, '--tls-cert'), key: readPem(keyPath, '--tls-key') };
  const hint = 'Pass a PEM certificate and its unencrypted key, such as server.pem and server_key.pem.';
  try {
    // A secure context accepts a key of another algorithm, and then fails every handshake.
    const isPair = new X509Certificate(tls.cert).checkPrivateKey(
      createPrivateKey({ key: tls.key, passphrase: '' }),
    );
    if (!isPair) throw new Error(`${keyPath} does not match ${certPath}`);
    createSecureContext(tls);
  } catch (cause) {
    throw usage(`--tls-cert and --tls-key: not a certificate and its key: ${reasonOf(cause)}`, { hint });
  }
  return tls;
}

function readPem(path: string, flag: string): string {
  return readText(path, flag, 'Make certificates with: qed generate certs');
}
