// The passphrase of private key files. It has no flag, because other users can see command lines.
import { readBytes, usage } from './flags.ts';

export function readPassphrase(env: NodeJS.ProcessEnv = process.env): string | undefined {
  const { QED_KEY_PASSPHRASE: passphrase, QED_KEY_PASSPHRASE_FILE: path } = env;
  if (!path) return passphrase;
  if (passphrase) throw usage('QED_KEY_PASSPHRASE and QED_KEY_PASSPHRASE_FILE are mutually exclusive');
  // Not `readText`, whose conversions would change a passphrase of random bytes.
  const bytes = readBytes(path, 'QED_KEY_PASSPHRASE_FILE');
  const text = Buffer.from(bytes)
    .toString()
    .replace(/\r?\n$/, '');
  // An empty passphrase would silently produce unencrypted keys.
  if (text === '') throw usage(`QED_KEY_PASSPHRASE_FILE: ${path} is empty`);
  return text;
}
