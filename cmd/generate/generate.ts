// qed generate: creates a deployment, a signing key or TLS certificates. Never overwrites a file.
import { join } from 'node:path';
import { makeDirectorySync } from '../../src/core/base/make-directory.ts';
import { createKeyFiles, writeNewFiles } from '../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../src/core/crypto/vkey.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { defaultOrigin } from '../../src/server/runtime/startup/identity.ts';
import { apiKey } from './api-key.ts';
import { usage } from '../cli/flags.ts';
import { readPassphrase } from '../cli/passphrase.ts';
import { type Command, type CommandNode } from '../cli/command.ts';
import { SUMMARIES } from '../cli/summaries.ts';
import { deploymentCommand } from './deployment.ts';

const keypairOptions = {
  out: { alias: 'o', type: 'string', default: './log_key.pem', describe: 'File for the signing key' },
  origin: { type: 'string', describe: 'Name of the log', defaultDescription: 'qed.local/<key>' },
} as const;

const certsOptions = {
  out: { alias: 'o', type: 'string', default: './certs', describe: 'Directory for the files' },
  host: {
    type: 'string',
    array: true,
    default: ['localhost', '127.0.0.1', '::1'],
    describe: 'Name or IP address of the server; may be repeated',
  },
  days: { type: 'number', default: 825, describe: 'Days that the certificates are valid' },
} as const;

const keypair: Command<typeof keypairOptions> = {
  command: 'keypair',
  describe: 'Generate an Ed25519 signing key',
  options: keypairOptions,
  examples: [
    [
      '$0 generate keypair --origin example.org/audit -o audit.pem',
      'then: qed start -y audit.pem --origin example.org/audit',
    ],
  ],
  epilogue:
    'Set QED_KEY_PASSPHRASE or QED_KEY_PASSPHRASE_FILE to encrypt the signing key. qed start then needs the same passphrase.',
  hasVerdict: false,
  run({ out, origin }) {
    const passphrase = readPassphrase();
    const { vkey, vkeyPath } = createKeyFiles(out, {
      name: origin ?? defaultOrigin,
      type: LOG_KEY,
      passphrase,
    });
    console.log(`signing key  ${out}   (keep it secret; back it up: the log cannot sign without it)`);
    console.log(`vkey         ${vkeyPath}   (distribute it to verifiers)`);
    console.log(vkey);
  },
};

const certs: Command<typeof certsOptions> = {
  command: 'certs',
  describe: 'Generate a CA and server and client certificates',
  options: certsOptions,
  examples: [
    [
      '$0 generate certs --host qed.example.org --host 192.0.2.7',
      'then: qed start --tls-cert certs/server.pem --tls-key certs/server_key.pem',
    ],
  ],
  hasVerdict: false,
  async run({ out, host, days }) {
    if (!Number.isInteger(days) || days < 1) throw usage('--days is not a number of days');
    // Imported lazily: it is slow to load and only this command needs it.
    const { makeCertificates } = await import('../../src/server/http-toolkit/certificates.ts');
    const { authority, server, client } = await makeCertificates({ hosts: host, days, now: Date.now() });
    try {
      makeDirectorySync(out);
    } catch (cause) {
      throw new QedError(
        'key-file-failed',
        `the certificates cannot be written to ${out}: ${reasonOf(cause)}`,
        {
          cause,
        },
      );
    }
    writeNewFiles(
      Object.entries({ ca: authority, server, client }).flatMap(([name, { key, certificate }]) => [
        { path: join(out, `${name}.pem`), content: `${certificate}\n`, mode: 0o644 },
        { path: join(out, `${name}_key.pem`), content: `${key}\n`, mode: 0o600 },
      ]),
    );
    console.log(
      `${out}: ca.pem, server.pem, client.pem, each with its _key.pem; valid for ${days} days, for ${host.join(', ')}`,
    );
    console.log(
      `server       qed start --tls-cert ${join(out, 'server.pem')} --tls-key ${join(out, 'server_key.pem')}`,
    );
    console.log(`clients      trust ${join(out, 'ca.pem')}, for example with curl --cacert`);
  },
};

export const generateCommand: CommandNode = {
  command: 'generate',
  describe: SUMMARIES.generate,
  commands: [deploymentCommand, keypair, apiKey, certs],
};
