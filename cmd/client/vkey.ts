// qed client vkey: prints the log's current key, for offline tools.
import { QedError } from '../../src/base/errors.ts';
import { type Client } from '../../src/client/client.ts';
import { formatLogKey, openChain } from '../../src/protocol/system-events/rotation.ts';
import { endsWithKey, keyAfter, vkeysOf } from '../../src/crypto/log-key.ts';
import { type Verifier } from '../../src/crypto/vkey.ts';
import { formatJson, type Command } from '../cli/command.ts';
import { usage } from '../cli/flags.ts';
import { connect, connectionOptions } from './connect.ts';

const options = { ...connectionOptions } as const;

/** While both keys sign, a proxy can hide a rotation by removing the new key's signature. */
async function proveCurrentKey(client: Client): Promise<Verifier> {
  const rows = [];
  for await (const { version, event } of client.find('qed:rotation', { order: 'asc' })) {
    if (!event) throw new QedError('payload-withheld', `the key rotation at version ${version} is withheld`);
    rows.push({ version, event });
  }
  const rotations = openChain(rows);
  const { log } = client.trust!;
  if (endsWithKey(rotations, log)) return keyAfter(log, rotations);
  throw new QedError('key-retired', "the log has rotated its key, but the new key's signature is missing", {
    hint: 'Retry with another endpoint.',
  });
}

export const vkey: Command<typeof options> = {
  command: 'vkey',
  describe: 'Print the current log key and its rotation chain',
  options,
  examples: [
    [
      '$0 client vkey --vkey log_key.pem.pub > log.vkey',
      'write a --vkey file for qed store and other offline tools',
    ],
  ],
  async run(flags, context) {
    const { client, close } = await connect(flags, context);
    try {
      if (!client.trust) throw usage('--no-verify: cannot determine the current key without verification');
      const { verified, verdict } = await client.snapshot();
      const log = await proveCurrentKey(client);
      const [current, ...earlier] = vkeysOf(log);
      const prefixes: string[] = [];
      for (const { sizeMax } of log.earlier ?? [])
        if (sizeMax > 0) prefixes.push((await client.snapshot(sizeMax - 1)).checkpoint);
      context.out(
        flags.json
          ? formatJson({ vkey: current, earlier, verified, verdict })
          : formatLogKey(log, prefixes).trimEnd(),
      );
    } finally {
      await close();
    }
  },
};
