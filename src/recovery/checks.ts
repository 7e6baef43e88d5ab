// The checks of `qed recover`. A check throws if the data must not be continued. Otherwise it
// returns the reasons why acknowledged events may be missing, which need the operator's consent.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readNote } from '../archive/signed-notes.ts';
import { QedError, reasonOf } from '../base/errors.ts';
import { type EtcdConfig, type Registration } from '../consensus/etcd/etcd-engine.ts';
import { inspectEpoch } from '../consensus/etcd/registration.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { lastPublishedHead } from '../node/publish/outbox.ts';
import { type Mirror } from '../node/publish/publishing.ts';
import { payloadMatches } from '../node/read/payload-matches.ts';
import { relationOf, type LocalTree, type TreeHead } from '../node/safety/fork-guard.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { decodeHeader } from '../protocol/header.ts';
import { SKEW_MS } from '../protocol/limits.ts';
import { recoveryEvent } from '../protocol/system-events/recovery.ts';
import { isRequired } from '../state/retention.ts';
import { type StateReader } from '../state/state-machine.ts';
import { type Files } from '../storage/archive-files.ts';
import { openLevelStore } from '../storage/level.ts';
import { DamageError } from '../storage/sealed/damage.ts';
import { split } from '../storage/segments/layout.ts';
import { emptyRoot } from '../trees/history/merkle.ts';
import { TILE_WIDTH } from '../trees/history/position.ts';
import { listedKey, openHead, pastOf } from '../verify/head.ts';
import { type PastKey, type TrustRoot } from '../verify/trust.ts';
import { describeGaps, gapAt, unlessLost } from '../storage/sealed/gaps.ts';

const TIMEOUT_MS = 30_000;
const SCAN_BYTES = 4 * 1024 * 1024;

export function treeOf({ balloon, entries }: StateReader): LocalTree {
  return {
    size: balloon.size,
    rootAt: async (size) =>
      size === 0
        ? emptyRoot(hash)
        : entries.load([size - 1], () => balloon.snapshotAt(size - 1).snapshot.historyDigest),
  };
}

/** The `past` line of the key that the data belongs to, or undefined for the `log` line. */
export function lineOf(trust: TrustRoot, vkey: string): PastKey | undefined {
  const key = listedKey(trust, vkey);
  if (key && key !== trust.next) return pastOf(trust, { origin: key.name });
  throw new QedError('node-mismatch', `cannot recover: --trust has no log or past line for ${vkey}`, {
    hint: 'Pass the newest trust file of this log. A recovery saves it as trust.txt in the data directory.',
  });
}

export async function checkLineage(trust: TrustRoot, vkey: string, tree: LocalTree): Promise<string[]> {
  const line = lineOf(trust, vkey);
  for (const past of trust.past)
    // An earlier recovery must not prevent all later ones by ending in a gap.
    if ((await unlessLost(() => relationOf(past, tree))) === 'forked')
      throw otherHistory(`the past line of ${past.verifier.name}`);
  if (!line) return [];
  if (tree.size > line.size) throw otherHistory(`the cut of ${line.verifier.name} at size ${line.size}`);
  return [`the data is from ${line.verifier.name}, and lacks all events of ${trust.log.name}`];
}

/** A key that is missing from the new trust file would invalidate the proofs saved under it. */
export async function checkEarlierKeys(trust: TrustRoot, state: StateReader): Promise<void> {
  for await (const { kind, payload } of state.systemEvents(0, state.balloon.size)) {
    const recovery = kind === KIND.recovery ? recoveryEvent.decode(payload) : undefined;
    if (recovery) lineOf(trust, recovery.previousVkey);
  }
}

export interface HeadSources {
  readonly path: string;
  readonly archive?: Files | undefined;
  readonly mirrors?: readonly Mirror[] | undefined;
  /** A checkpoint from the operator's own auditor. */
  readonly head?: string | undefined;
  readonly isRevoked?: boolean | undefined;
}

export interface KnownHead {
  readonly source: string;
  readonly head?: TreeHead | undefined;
  readonly error?: string;
  /** A thief could have signed it, so it must not be able to prevent the recovery. */
  readonly isForgeable?: boolean | undefined;
  readonly isUnsigned?: boolean;
  readonly isArchive?: boolean;
}

export async function fetchHeads(trust: TrustRoot, sources: HeadSources): Promise<readonly KnownHead[]> {
  const { path, archive, mirrors = [], head, isRevoked } = sources;
  const open = (note?: string) => (note === undefined ? undefined : openHead(trust, note, 'stored'));
  const read = (source: string, fetched: Promise<TreeHead | undefined>): Promise<KnownHead> =>
    fetched.then(
      (found) => ({ source, head: found, isForgeable: isRevoked }),
      (error: unknown) => ({ source, error: reasonOf(error) }),
    );
  const own = { source: '--head', head: open(head) };
  const reads = [read('the outbox', readOutbox(join(path, 'outbox')))];
  for (const { name, checkpoint } of mirrors)
    reads.push(read(name, checkpoint(AbortSignal.timeout(TIMEOUT_MS)).then(open)));
  if (archive) {
    const archived = read(`the archive ${archive.name}`, readNote(archive).then(open));
    reads.push(archived.then((known) => ({ ...known, isArchive: true })));
  }
  return [own, ...(await Promise.all(reads))];
}

/** Publications are durable before the database is, so after a crash on etcd they can be ahead. */
export async function readOutbox(directory: string, sizeMax?: number): Promise<TreeHead | undefined> {
  if (!existsSync(directory)) return undefined;
  const store = await openLevelStore(directory);
  return lastPublishedHead(store, sizeMax).finally(() => store.close());
}

export async function checkHeads(heads: readonly KnownHead[], tree: LocalTree): Promise<string[]> {
  const risks = heads.map(async ({ source, head, error, isForgeable }) => {
    if (error !== undefined) return `${source} cannot be checked: ${error}`;
    if (!head) return [];
    const relation = await unlessLost(() => relationOf(head, tree));
    if (!relation) return `${source} cannot be checked: its checkpoint ends among lost versions`;
    if (relation === 'extends') return [];
    if (head.size > tree.size) return `${source} shows ${head.size} entries, but the data has ${tree.size}`;
    if (isForgeable) return `${source} shows a different history`;
    throw otherHistory(`the checkpoint of ${source}`);
  });
  return (await Promise.all(risks)).flat();
}

function otherHistory(what: string): QedError {
  return new QedError('consistency-mismatch', `cannot recover: the data contradicts ${what}`, {
    hint: 'Recover another node, or use --from with an archive.',
  });
}

export async function checkEtcd(
  etcd: EtcdConfig | undefined,
  origin: string,
  { life, id }: Registration,
  position: number,
): Promise<string[]> {
  if (!etcd) return ['etcd cannot be checked without --etcd-endpoints'];
  try {
    const { memberIds, end } = await inspectEpoch({ etcd, origin }, life);
    if (!memberIds.includes(id)) return ['etcd does not list this node as a member'];
    const risks = memberIds.length > 1 ? ['the cluster has other members'] : [];
    if (end !== position) risks.push(`etcd ends at index ${end}, but this node at index ${position}`);
    return risks;
  } catch (error) {
    return [`etcd cannot be checked: ${reasonOf(error)}`];
  }
}

/**
 * Reads all local data, because the other nodes will copy it from this one. Damage does not end the
 * recovery: the log opens, so it can continue around the lost blocks.
 */
export async function scanData(
  state: StateReader,
  now: number,
  erased?: ReadonlySet<number>,
): Promise<string[]> {
  let missing = 0;
  const damage: DamageError[] = [];
  const lost = state.sealed.lost();
  for (const [first, end] of split(state.sealed.evictedEnd, state.balloon.size, TILE_WIDTH)) {
    if (gapAt(lost, first)) continue;
    try {
      missing += (await missingIn(state, first, end, now)).filter((version) => !erased?.has(version)).length;
    } catch (error) {
      if (!(error instanceof DamageError)) throw error;
      damage.push(error);
    }
  }
  return [
    lost.length > 0 && describeGaps(lost),
    missing > 0 && `missing payloads that are neither erased nor expired: ${missing}`,
    damage.length > 0 &&
      `damaged bundles of ${TILE_WIDTH} events: ${damage.length}, such as "${damage[0]!.message}". After the start, run qed archive repair`,
  ].filter((warning) => warning !== false);
}

async function missingIn(state: StateReader, first: number, end: number, now: number): Promise<number[]> {
  const { entries, payloads } = state;
  // The list of missing payloads would lack those that were deleted while the clock was ahead.
  const mustExist = (version: number): boolean =>
    entries.kind(version) === KIND.client &&
    decodeHeader(entries.header(version))!.stored &&
    isRequired(state, version, now - SKEW_MS);
  const missing: number[] = [];
  for (let from = first; from < end;) {
    const { rows, next } = await payloads.page(from, end, SCAN_BYTES);
    entries.headerBytes(from, next);
    const wrong = rows.find((row) => !payloadMatches(state, row));
    if (wrong)
      throw new QedError(
        'store-corrupt',
        `the payload of version ${wrong.version} does not match its digest`,
      );
    const present = new Set(rows.map(({ version }) => version));
    for (; from < next; from++) if (!present.has(from) && mustExist(from)) missing.push(from);
  }
  return missing;
}
