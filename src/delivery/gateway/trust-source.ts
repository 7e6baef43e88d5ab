// Selects the one key that the gateway delivers under. Unlike a client, a gateway carries no head
// from one key to the next: it compares the log with its spool instead.
import { hasCode } from '../../core/base/errors.ts';
import { createClient, type ClientOptions } from '../../client/client.ts';
import { formatVkey } from '../../core/crypto/vkey.ts';
import { parseTrust, type TrustRoot } from '../../core/verify/trust.ts';
import { type Spool } from './spool.ts';

/**
 * Returns a function to call before each delivery step, with the error of the previous one. Its
 * result has no `next` key, and is the same object until the file or the key changes.
 *
 * Without `read`, the key is the one that the node reports.
 */
export function createTrustSource(
  read: (() => string) | undefined,
  spool: Spool,
  connection: Omit<ClientOptions, 'trust'>,
): (error: unknown) => Promise<TrustRoot> {
  let loaded: ReturnType<typeof load> | undefined;

  async function currentText(error: unknown): Promise<string> {
    if (read) return read();
    if (loaded && error === undefined) return loaded.text;
    return (await createClient({ ...connection, trust: 'none' }).info()).vkey;
  }

  return async (error) => {
    const text = await currentText(error);
    if (text !== loaded?.text) loaded = load(text);
    const { primary, standby } = loaded;
    if (!standby) return primary;
    const vkey = formatVkey(standby.log);
    if (spool.state.standby === vkey) return standby;
    if (!hasCode(error, 'trust-outdated')) return primary;
    try {
      // The error is unsigned, and the switch is permanent.
      await createClient({ ...connection, trust: standby }).snapshot();
    } catch {
      return primary;
    }
    await spool.save({ standby: vkey });
    return standby;
  };
}

function load(text: string) {
  const trust = parseTrust(text);
  const primary = { ...trust, next: undefined };
  return { text, primary, standby: trust.next && { ...primary, log: trust.next } };
}
