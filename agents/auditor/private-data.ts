// The auditor agent's access to headers and payloads, which need a key with the `read` scope.
import { withPolicy } from '../../src/archive/holds.ts';
import { openPrivateReaders, type PrivateReaders } from '../../src/archive/private-reader.ts';
import { eventsAfter } from '../../src/archive/private-source.ts';
import { QedError } from '../../src/base/errors.ts';
import { equalBytes } from '../../src/crypto/encoding.ts';
import { KIND } from '../../src/protocol/entry-kinds.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { checkSignedSnapshot } from '../../src/protocol/proofs/verify.ts';
import { type LogView } from '../../src/protocol/system-events/index.ts';
import { AUDIT_ENTRIES } from '../../src/replay/audit-replica.ts';
import { headOf, type LogSource, type SignedHead } from '../../src/replay/log-source.ts';
import { openTree } from '../../src/replay/tile-reader.ts';
import { readEntries } from '../../src/replay/tile-source.ts';
import { type Files } from '../../src/storage/archive-files.ts';
import { type LogClient } from '../runtime/log/log-client.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';

/** What `qed audit` and the agent check beyond the public data. */
export interface AuditScope {
  /** Reads neither headers nor payloads. */
  readonly publicOnly?: boolean | undefined;
  readonly skipsPayloads?: boolean | undefined;
  /** Default: the private files of the audited log. */
  readonly readers?: PrivateReaders | undefined;
}

export interface PrivateDataOptions extends AuditScope, Pick<WatchContext, 'log' | 'primitives'> {
  readonly files: Files;
  readonly client: Pick<LogClient, 'latest'>;
  /** Called with each further snapshot that the replay fetches. It could belong to a fork. */
  readonly onSigned: (signed: SignedSnapshot) => void;
  readonly signal?: AbortSignal;
}

/** The configuration after `size` entries. */
interface ConfigAt {
  readonly size: number;
  readonly config: LogView;
}

export interface PrivateData {
  /** The private half of the source for a replay up to this head. */
  readonly open: (head: SignedHead) => Pick<LogSource, 'headers' | 'payloads' | 'provenEntry'>;
  /** The retention policies at this head or later, which the replay may not have reached. */
  readonly policiesAt: (head: SignedHead, replayed: ConfigAt) => Promise<LogView>;
}

export const PRIVATE_CHECKS = 'headers, links, the label index, retention, erasures and payloads';
export const READ_KEY_HINT =
  'A full audit needs the private data, and on a node an unbound API key with the read scope. Pass --public-only to check only the public data.';

export function createPrivateData(options: PrivateDataOptions): PrivateData {
  const { files, client, log, primitives, publicOnly, skipsPayloads } = options;
  const { hash } = primitives;
  const { headers, payloads } = options.readers ?? openPrivateReaders(files);

  /** Reused within a replay, so that many erasures do not flood the comparison. */
  let latest: SignedSnapshot | undefined;

  async function latestFor(version: number): Promise<SignedSnapshot | undefined> {
    if (latest && version <= latest.snapshot.version) return latest;
    const signed = await client.latest();
    if (signed === undefined) return undefined;
    checkSignedSnapshot(signed, { log }, primitives);
    options.onSigned(signed);
    latest = signed;
    return signed;
  }

  async function provenEntry(head: SignedHead, version: number): Promise<Uint8Array | undefined> {
    const signed = version < head.size ? undefined : await latestFor(version);
    const checkpoint = signed ? headOf(signed) : head;
    if (version >= checkpoint.size) return undefined;
    const tree = await openTree({ files, hash, checkpoint });
    return equalBytes(await tree.rootAt(head.size), head.root)
      ? readEntries(tree, version, version + 1)
      : undefined;
  }

  /** Kept across replays, so that a retry does not read the entries again. */
  let ahead: ConfigAt | undefined;

  async function policiesAt(checkpoint: SignedHead, replayed: ConfigAt): Promise<LogView> {
    let { size, config } = ahead && ahead.size > replayed.size ? ahead : replayed;
    if (size >= checkpoint.size) return config;
    const tree = await openTree({ files, hash, checkpoint });
    const source = { hash, tree, headers, payloads, newestTree: () => Promise.resolve(tree) };
    while (size < tree.size) {
      options.signal?.throwIfAborted();
      const to = Math.min(tree.size, size + AUDIT_ENTRIES);
      for await (const [, event] of eventsAfter(source, to, [KIND.retention], size))
        config = withPolicy(config, event);
      size = to;
      ahead = { size, config };
    }
    return config;
  }

  return {
    policiesAt,
    open(head) {
      latest = undefined;
      if (publicOnly) return {};
      if (skipsPayloads) return { headers };
      return { headers, payloads, provenEntry: (version) => provenEntry(head, version) };
    },
  };
}

export function isAccessDenied(error: unknown): error is QedError {
  return error instanceof QedError && (error.code === 'unauthorized' || error.code === 'forbidden');
}
