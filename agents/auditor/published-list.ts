// Submits each snapshot that the log lists as published to the audit.
import { encodeU64, encodeUtf8, readU64 } from '../../src/core/crypto/encoding.ts';
import { checkSignedSnapshot } from '../../src/core/protocol/proofs/verify.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { type AuditReplica } from '../../src/server/replay/audit-replica.ts';
import { type LogClient } from '../runtime/log/log-client.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { isSignedBy } from '../runtime/snapshots/signatures.ts';
import { type RunCheck } from './checks.ts';

interface ListOptions extends Pick<WatchContext, 'log' | 'primitives'> {
  readonly client: Pick<LogClient, 'published'>;
  readonly replica: Pick<AuditReplica, 'size' | 'store'>;
  readonly offer: (signed: SignedSnapshot) => void;
}

const PAGE = 256;
const PAGES_AT_ONCE = 4;
const TIMEOUT_MS = 5_000;

/** Does not overtake the replay, so that few snapshots need a proof. */
export function createListCheck({ log, primitives, client, replica, offer }: ListOptions): RunCheck {
  const key = encodeUtf8(`xl${log.name}`);
  let from = readU64(replica.store.get(key) ?? encodeU64(0)) ?? 0;
  return async () => {
    for (let pages = 0; pages < PAGES_AT_ONCE && from < replica.size; pages++) {
      const page = await client.published(from, PAGE, TIMEOUT_MS);
      // An invalid snapshot must not hide a fork beside it.
      const valid = new Set(page.filter((signed) => isSignedBy(signed, log, primitives)));
      for (const signed of valid) offer(signed);
      for (const signed of page) if (!valid.has(signed)) checkSignedSnapshot(signed, { log }, primitives);
      const last = page.findLast(({ snapshot }) => snapshot.version < replica.size);
      if (!last) break;
      from = last.snapshot.version + 1;
      await replica.store.write([{ type: 'put', key, value: encodeU64(from) }], { durable: false });
      if (page.length < PAGE) break;
    }
    return replica.size > 0;
  };
}
