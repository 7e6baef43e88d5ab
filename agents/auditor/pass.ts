// One pass of the auditor: replays a log up to a verified head. `qed audit` runs it once, and the
// agent whenever its head advances. The replica grows only by batches that pass all checks.
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type PrivateReaders } from '../../src/server/archive/private-reader.ts';
import { QedError } from '../../src/core/base/errors.ts';
import {
  concat,
  decodeUtf8,
  encodeU64,
  encodeUtf8,
  readU64,
  U64_BYTES,
} from '../../src/core/crypto/encoding.ts';
import { type Hash } from '../../src/core/crypto/hash.ts';
import { type Verifier } from '../../src/core/crypto/vkey.ts';
import {
  AUDIT_ENTRIES,
  openReplica,
  type AuditReplica,
  type ReplicaOptions,
} from '../../src/server/replay/audit-replica.ts';
import { type LogSource, type SignedHead } from '../../src/server/replay/log-source.ts';
import { violation, type Violation } from '../../src/server/replay/public-rules.ts';
import { recheck, replay, type Progress, type ReplayOptions } from '../../src/server/replay/replay.ts';
import { type Tree } from '../../src/server/replay/tile-reader.ts';
import { tileSource } from '../../src/server/replay/tile-source.ts';
import { pastOf, unlistedOrigin } from '../../src/core/verify/head.ts';
import { type PastKey, type TrustRoot } from '../../src/core/verify/trust.ts';
import { checkRowFormat, openExpiredPayloads } from './expired-payloads.ts';
import { openRejection } from './rejection.ts';
import {
  keyChangeError,
  relate,
  relateToTree,
  survivingSize,
  type Kept,
  type Relation,
} from '../../src/core/verify/relate.ts';

/** What is checked beyond the public data. */
export interface AuditScope {
  /** Reads neither headers nor payloads. */
  readonly publicOnly?: boolean | undefined;
  readonly skipsPayloads?: boolean | undefined;
}

export interface ReplayerOptions extends AuditScope, Pick<ReplicaOptions, 'onEvent'> {
  readonly trust: TrustRoot;
  readonly hash: Hash;
  /** Without a directory, the replica is kept in memory. */
  readonly statePath?: string | undefined;
  /** Unix time in milliseconds. */
  readonly now: () => number;
}

export interface Pass extends Pick<
  ReplayOptions,
  'counts' | 'rejectsExtraItems' | 'requiresPayloads' | 'signal'
> {
  readonly head: SignedHead & { readonly key: Verifier };
  /** The tiles of `head`. */
  readonly tree: Tree;
  readonly readers: PrivateReaders;
  /** A tombstone may name an erasure after `head`. The caller must audit that tree next. */
  readonly newestTree: (version: number) => Promise<Tree>;
  /** Also checks the files of the replayed entries from this version on. */
  readonly recheckFrom?: number;
  /** Called once the replica's database has all that a segment has shown. */
  readonly onProgress?: (progress: Progress) => void | Promise<void>;
}

export interface Replayer {
  readonly replica: AuditReplica;
  /** Resolves with the first violation. Rejects if the source fails or has another history. */
  readonly run: (pass: Pass) => Promise<Violation | undefined>;
  /** Set while a hold covers a payload that an earlier pass accepted as expired. */
  readonly withheld: () => QedError | undefined;
  readonly close: () => Promise<void>;
}

export const READ_KEY_HINT =
  'A full audit needs the private data, and on a node an unbound API key with the read scope. Set QED_API_KEY, or pass --public-only, for which a private log needs qed start --public-proofs.';

export const NEW_STATE_HINT = 'Keep the state directory, and continue with a new one.';

/** The origin of the last checkpoint that was proven to extend the replica. */
const ORIGIN = encodeUtf8('xo');

export async function openReplayer(options: ReplayerOptions): Promise<Replayer> {
  const { trust, hash, now, publicOnly, skipsPayloads } = options;
  const rejection = openRejection(options.statePath);
  const replica = await openContinued(options);
  const expired = openExpiredPayloads(replica, now);

  async function run(pass: Pass): Promise<Violation | undefined> {
    const { head, tree, readers, newestTree, signal } = pass;
    if (rejection.earlier !== undefined)
      return violation('derived-labels', replica.size, 'log-invalid', rejection.earlier);
    await checkPrefixes(trust, replica, pass);
    if (originOf(replica) !== head.key.name)
      await replica.store.write([{ type: 'put', key: ORIGIN, value: encodeUtf8(head.key.name) }]);
    const source: LogSource = {
      ...tileSource(tree, head.note, { newestTree }),
      head,
      headers: publicOnly ? undefined : readers.headers,
      payloads: publicOnly || skipsPayloads ? undefined : readers.payloads,
    };
    const settings: ReplayOptions = {
      ...pass,
      now,
      segmentEntries: AUDIT_ENTRIES,
      evidence: { log: head.key, earlierNote: await rotateNotes(replica, head) },
      isHeld: (event) => expired.isHeld(event, { ...readers, hash, tree }, signal),
      beforeApply: expired.save,
    };
    const stages = [
      recheck(source, replica, pass.recheckFrom ?? replica.size, settings),
      replay(source, replica, settings),
    ];
    for (const stage of stages)
      for await (const event of stage) {
        if (event.kind === 'violation') {
          if (event.rule === 'derived-labels') rejection.keep(event.error.message);
          return event;
        }
        await expired.save();
        await pass.onProgress?.(event);
      }
    return undefined;
  }

  return { replica, run, withheld: expired.withheld, close: () => replica.close().finally(rejection.close) };
}

/**
 * Returns the checkpoint for the replica's size, if one was replayed. `head` is stored before its
 * entries, so that it is still known after a crash.
 */
async function rotateNotes({ store, size }: AuditReplica, head: Pass['head']): Promise<string | undefined> {
  const keys = [encodeUtf8(`xn0${head.key.name}`), encodeUtf8(`xn1${head.key.name}`)];
  const rows = keys.map((key) => store.get(key));
  const reached = rows.findIndex((row) => row && readU64(row) === size);
  const value = concat(encodeU64(head.size), encodeUtf8(head.note));
  await store.write([{ type: 'put', key: keys[reached === 0 ? 1 : 0]!, value }], { durable: false });
  const row = rows[reached];
  return row && decodeUtf8(row.subarray(U64_BYTES));
}

/** Opens the replica, or an empty one if a recovery has dropped some of its entries. */
async function openContinued(options: ReplayerOptions): Promise<AuditReplica> {
  const { trust, statePath, publicOnly } = options;
  if (statePath === undefined) return openReplica(options);
  // Separate directories, so that public checks never count as a full replay.
  const path = join(statePath, 'replica', publicOnly ? 'public' : 'full');
  const replica = await openReplica({ ...options, path });
  try {
    checkRowFormat(replica, path);
    if (survives(trust, replica)) return replica;
  } catch (error) {
    await replica.close();
    throw error;
  }
  await replica.close();
  await rm(path, { recursive: true });
  return openContinued(options);
}

function originOf({ store }: AuditReplica): string {
  return decodeUtf8(store.get(ORIGIN) ?? new Uint8Array(0)) ?? '';
}

/** False if a recovery has cut the replica. Throws for a rewrite below the cut. */
function survives(trust: TrustRoot, replica: AuditReplica): boolean {
  if (replica.size === 0) return true;
  const origin = originOf(replica);
  if (!pastOf(trust, { origin }) && origin !== trust.log.name) throw unlistedOrigin(trust, origin);
  const size = survivingSize(trust, { origin, size: replica.size });
  for (const past of trust.past.filter((one) => one.size > 0 && one.size <= size)) {
    const relation = relate(trust, past, { origin, size }, { startRoot: replica.rootAt(past.size) });
    if (relation.kind === 'extends') continue;
    const subject = 'the history audited earlier';
    throw (
      keyChangeError(relation, `the trust file contradicts ${subject}`, NEW_STATE_HINT) ??
      contradictsPast(subject, past)
    );
  }
  return size === replica.size;
}

/** The tree must extend the replica, and the trees that all earlier keys have left. */
async function checkPrefixes(trust: TrustRoot, replica: AuditReplica, { head, tree }: Pass): Promise<void> {
  /** Throws for a tree that is shorter, which may only lag. `expected` says who had more. */
  async function relationOf(kept: Kept, expected: string): Promise<Relation> {
    const history = { size: tree.size, origin: head.key.name };
    const relation = await relateToTree(trust, kept, history, { rootAt: tree.rootAt });
    if (relation.kind !== 'shorter') return relation;
    throw new QedError('version-unknown', `the checkpoint has ${tree.size} entries, but ${expected}`, {
      hint: 'This copy lags or was truncated.',
    });
  }

  const { size, root } = replica.view.history;
  const relation = await relationOf(
    { size, root, origin: originOf(replica) },
    `${size} were audited earlier`,
  );
  const difference = `the log no longer begins with the ${size} entries audited earlier`;
  if (relation.kind !== 'extends')
    throw (
      keyChangeError(relation, difference, NEW_STATE_HINT) ?? new QedError('consistency-mismatch', difference)
    );
  const own = trust.past.findIndex(({ verifier }) => verifier.name === head.key.name);
  for (const past of trust.past.slice(own + 1).filter((one) => one.size > size))
    if ((await relationOf(past, `${past.verifier.name} left ${past.size}`)).kind !== 'extends')
      throw contradictsPast('the audited history', past);
}

function contradictsPast(subject: string, past: PastKey): QedError {
  return new QedError(
    'consistency-mismatch',
    `${subject} contradicts the past line of ${past.verifier.name} at size ${past.size}`,
    { hint: 'The history was rewritten, or the trust file is wrong. Keep the file and the state directory.' },
  );
}

export function isAccessDenied(error: unknown): error is QedError {
  return error instanceof QedError && (error.code === 'unauthorized' || error.code === 'forbidden');
}
