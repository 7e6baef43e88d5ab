// Tests how a new node chooses its origin and signing key.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { keyOfSeed, signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { createKeyFiles, formatPrivateKey } from '../../../core/crypto/keys.ts';
import { formatVkey, LOG_KEY } from '../../../core/crypto/vkey.ts';
import { writeState } from './directory-state.ts';
import { openIdentity } from './identity.ts';

const log = signedLog([[new Uint8Array(32)]]);
const { name } = log.trust.log;

it('requires the original key and origin for a restored log', () =>
  withTempDir(async (path) => {
    await writeState(path, { state: 'read-only', vkey: formatVkey(log.trust.log) });
    const keyPath = async (seed: number): Promise<string> => {
      const file = join(path, `key${seed}.pem`);
      await writeFile(file, formatPrivateKey(keyOfSeed(seed)), { mode: 0o600 });
      return file;
    };
    expect(codeOf(() => openIdentity({ path }))).toBe('key-missing');
    const otherPath = await keyPath(2);
    expect(codeOf(() => openIdentity({ path, logKeyPath: otherPath }))).toBe('node-mismatch');
    const logKeyPath = await keyPath(1);
    expect(codeOf(() => openIdentity({ path, logKeyPath, origin: 'other' }))).toBe('node-mismatch');
    expect(openIdentity({ path, logKeyPath }).origin).toBe(name);
  }));

it('reads the origin from the .pub file of its key', () =>
  withTempDir(async (path) => {
    const logKeyPath = join(path, 'log.pem');
    createKeyFiles(logKeyPath, { name: 'example.org/audit', type: LOG_KEY });
    expect(openIdentity({ path, logKeyPath }).origin).toBe('example.org/audit');
    await writeFile(`${logKeyPath}.pub`, 'ssh-ed25519 AAAA');
    expect(openIdentity({ path, logKeyPath }).origin).toMatch(/^qed\.local\//);
  }));

it('reads the origin from the .pub file of a key in the data directory', () =>
  withTempDir((path) => {
    createKeyFiles(join(path, 'log_key.pem'), { name: 'example.org/audit', type: LOG_KEY });
    expect(openIdentity({ path }).origin).toBe('example.org/audit');
    return Promise.resolve();
  }));

it('rejects an identity of another format', () =>
  withTempDir(async (path) => {
    await writeFile(join(path, 'node.json'), '{"format":"qed node v99"}');
    expect(() => openIdentity({ path })).toThrow('has format 99');
  }));
