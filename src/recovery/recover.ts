// Offline recovery: makes a stopped node the only member of a new cluster that continues its log.
//
// The whole WAL is kept. A follower learns of a commit after the leader has acknowledged it, so
// records beyond the local commit index may be acknowledged. Applying them cannot be undone. The
// checks therefore run first, against the largest size that these records can produce, and
// again on the result. In between, a marker prevents a start.
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { decodeLogItem, entryCountOf } from '../state/record.ts';
import { checkFromError, decideVerdict, type CheckResult, type Verdict } from '../base/verdict.ts';
import { withTimeout } from '../base/clock.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { recoverWal } from '../consensus/embedded/recovery.ts';
import { type CommittedRecord } from '../consensus/engine.ts';
import { inspectEtcd, inspectRecords, replaceEpoch } from '../consensus/etcd/registration.ts';
import { type EngineRecovery } from '../consensus/recovery.ts';
import { QedError } from '../base/errors.ts';
import {
  checkRestoreFinished,
  engineOf,
  readRegistration,
  readRestored,
  writeRegistration,
} from '../node/startup/data-directory.ts';
import { payloadMatches } from '../node/read/payload-matches.ts';
import { isOwed } from '../node/read/withheld-payloads.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { decodeHeader } from '../protocol/header.ts';
import { SKEW_MS } from '../protocol/limits.ts';
import { relationOf, type TreeHead } from '../node/safety/fork-guard.ts';
import { openIdentity, type Identity } from '../node/startup/identity.ts';
import { clearMarkers, setMarker } from '../node/safety/marker-files.ts';
import { idOf, etcdTarget } from '../node/startup/open-etcd.ts';
import { emptyRoot } from '../trees/history/merkle.ts';
import { type StateMachine } from '../state/state-machine.ts';
import { openLevelStore } from '../storage/level.ts';
import { openStateMachine } from '../state/open-state-machine.ts';
import { hyperOnDisk } from '../state/hyper-disk/open-hyper.ts';
import { nodeDisk } from '../storage/disk.ts';
import { openWal } from '../consensus/wal/wal.ts';
import {
  archiveCheck,
  memberCheck,
  mirrorCheck,
  outboxCheck,
  witnessChecks,
  type RecoveryCheck,
} from './recover-preconditions.ts';
import { type ServerOptions } from '../server/server.ts';
import { TABLES } from '../features/tables.ts';
import { diskFiles } from '../storage/segments/disk-files.ts';
import { suspendKeys } from './suspend-keys.ts';

type NodeSettings = 'path' | 'raftPath' | 'logKeyPath' | 'passphrase' | 'origin' | 'nodeId' | 'memory';

export interface RecoverOptions extends Pick<
  ServerOptions,
  NodeSettings | 'etcd' | 'archive' | 'mirrors' | 'witnesses'
> {
  /** Runs the checks, and leaves the node a member of its old cluster. */
  readonly isDryRun?: boolean | undefined;
  /** Names of checks that the operator has waived. */
  readonly skippedChecks?: readonly string[] | undefined;
}

interface Result extends CheckResult {
  /** Incomplete only because the WAL is not applied yet. */
  readonly isDeferred?: boolean;
}

const allowsRecovery = ({ status, isDeferred }: Result): boolean =>
  status === 'verified' || isDeferred === true;

export interface RecoveryReport extends Verdict<Result> {
  readonly isRecovered: boolean;
  readonly nodeId: string;
  readonly last: EngineRecovery['last'];
  readonly size: number;
  /** The time of the last entry, in milliseconds since 1970. */
  readonly time: number | undefined;
  /** The most entries that WAL records which are not applied yet can add to `size`. */
  readonly pending: number;
  readonly oldMembers: readonly string[];
  readonly skippedChecks: readonly string[];
  /** False if no archive, mirror or witness was compared with this node. */
  readonly hasExternalCheck: boolean;
}

interface StoppedNode {
  readonly identity: Identity;
  readonly state: StateMachine;
  readonly engine: EngineRecovery & { readonly checks?: readonly RecoveryCheck[] };
}

const TIMEOUT_MS = 30_000;
const SCAN_BYTES = 4 * 1024 * 1024;
const SCAN_CHECKS = ['checksums', 'payloads'];

export async function recover(options: RecoverOptions): Promise<RecoveryReport> {
  const { path, raftPath = join(path, 'raft') } = options;
  checkRestoreFinished(path);
  const restored = await readRestored(path);
  if (engineOf(path) === undefined && restored === undefined)
    throw new QedError('not-found', `cannot recover ${path}: it is not the data directory of a node`);
  const store = await openLevelStore(join(path, 'db'));
  const opened: { readonly close: () => Promise<void> }[] = [store];
  try {
    const openHyper = hyperOnDisk(join(path, 'hyper'), options.memory);
    const files = diskFiles(nodeDisk, join(path, 'segments'));
    const state = await openStateMachine({ tables: TABLES, store, files, hash, openHyper, durable: false });
    opened.push(state);
    if (state.divergence) throw state.divergence;
    if (state.isImporting)
      throw new QedError('node-mismatch', `cannot recover ${path}: the node stopped during a catch-up`, {
        hint: 'Recover another node, or restore the archive.',
      });
    const identity = openIdentity({ ...options, restored });
    if (engineOf(path) !== 'embedded')
      return await recoverNode(
        { identity, state, engine: await withoutWal(identity, state, options) },
        options,
      );
    const wal = await openWal({ directory: raftPath, disk: nodeDisk, random: randomBytes });
    opened.push(wal);
    const engine = recoverWal(wal, identity.nodeId, state.position);
    return await recoverNode({ identity, state, engine }, options);
  } finally {
    for (const part of opened.reverse()) await part.close();
  }
}

async function recoverNode(node: StoppedNode, options: RecoverOptions): Promise<RecoveryReport> {
  const { identity, state, engine } = node;
  const { path, isDryRun = false, skippedChecks = [] } = options;
  await applyUpTo(engine.commitIndex, node);
  let pending = 0;
  for (const records of engine.records(state.position, engine.last.index))
    for (const record of records) pending += entriesIn(record);

  const outboxPath = join(path, 'outbox');
  const outbox = outboxCheck(outboxPath);
  const copies = copyChecks(node, options);
  const readOnly = [...engine.peers.map(memberCheck), ...(engine.checks ?? []), outbox, ...copies];
  const external = [...copies, ...witnessesOf(node, options)].map(({ name }) => name);
  const names = [...new Set([...SCAN_CHECKS, ...readOnly.map(({ name }) => name), ...external])];
  const unknown = skippedChecks.find((name) => !names.includes(name));
  if (unknown !== undefined) throw new QedError('option-malformed', `--skip-check: unknown check ${unknown}`);
  const isWanted = (name: string): boolean => !skippedChecks.includes(name);

  async function runAll(checks: readonly RecoveryCheck[]): Promise<readonly Result[]> {
    const outcomes = await Promise.all(checks.filter(({ name }) => isWanted(name)).map(runCheck));
    return outcomes.map((outcome) => compare(outcome, state, pending));
  }

  async function evaluate(): Promise<Verdict<Result>> {
    // Not beside the other checks, because a long scan would cause their timeouts.
    const scanned = SCAN_CHECKS.some(isWanted) ? await scanSegments(state, pending) : [];
    const results: Result[] = [
      { name: 'data', status: 'verified', message: `${path} can be opened` },
      ...scanned.filter(({ name }) => isWanted(name)),
      ...(await runAll(readOnly)),
    ];
    // Last, because a witness reports a checkpoint of a fork as tampering.
    if (results.every(allowsRecovery)) results.push(...(await runAll(witnessesOf(node, options))));
    return decideVerdict(names.filter(isWanted).concat('data'), results);
  }

  let verdict = await evaluate();
  if (!isDryRun && verdict.checks.every(allowsRecovery)) {
    await setMarker(path, 'recovering');
    await applyUpTo(engine.last.index, node);
    const hadPending = pending > 0;
    pending = 0;
    // The WAL may contradict a checkpoint, or place a hold on payloads that counted as expired.
    if (hadPending) verdict = await evaluate();
  }
  const isRecovered = !isDryRun && verdict.status === 'verified';
  // Read before the suspension, which takes the version of the first lost event.
  const [size, time] = [state.balloon.size, state.balloon.snapshot?.time];
  if (isRecovered) {
    // The node would refuse to serve a log that contradicts its outbox.
    if (!isWanted(outbox.name)) await rm(outboxPath, { recursive: true, force: true });
    await suspendKeys(state, Date.now());
    await engine.forceNewCluster(state.position);
    await clearMarkers(path);
  }
  return {
    ...verdict,
    isRecovered,
    nodeId: identity.nodeId,
    last: engine.last,
    size,
    time,
    pending,
    oldMembers: engine.peers.map(({ nodeId }) => nodeId),
    skippedChecks,
    hasExternalCheck: external.some(isWanted),
  };
}

/** The other nodes will copy all data from this one, so it must be intact and complete. */
async function scanSegments(state: StateMachine, pending: number): Promise<readonly Result[]> {
  const { balloon, entries, payloads } = state;
  const time = Date.now() - SKEW_MS;
  // The list of withheld payloads would miss those that were deleted while the clock was ahead.
  const wasStored = (version: number): boolean =>
    entries.kind(version) === KIND.client &&
    decodeHeader(entries.header(version))!.stored &&
    payloads.erasedBy(version) === undefined;
  let missing: number | undefined;
  let hasExpired = false;
  try {
    for (let from = 0; from < balloon.size;) {
      const { rows, next } = await payloads.page(from, balloon.size, SCAN_BYTES);
      entries.headerBytes(from, next);
      const wrong = rows.find((row) => !payloadMatches({ hash, state }, row));
      if (wrong)
        throw new QedError(
          'store-corrupt',
          `the payload of version ${wrong.version} does not match its digest`,
        );
      const present = new Set(rows.map(({ version }) => version));
      for (; from < next; from++) {
        if (present.has(from) || !wasStored(from)) continue;
        if (isOwed(state, from, time)) missing ??= from;
        else hasExpired = true;
      }
    }
  } catch (error) {
    return SCAN_CHECKS.map((name) => checkFromError(name, error));
  }
  const checksums: Result = {
    name: 'checksums',
    status: 'verified',
    message: 'stored entries and payloads match',
  };
  const lack = `this node lacks payloads, the first at version ${missing}`;
  if (missing !== undefined)
    return [checksums, checkFromError('payloads', new QedError('payload-withheld', lack))];
  if (hasExpired && pending > 0)
    return [checksums, defer('payloads', 'a hold may apply to expired payloads')];
  return [
    checksums,
    { name: 'payloads', status: 'verified', message: 'every payload is stored, erased or expired' },
  ];
}

async function applyUpTo(index: number, { state, engine }: StoppedNode): Promise<void> {
  for (const records of engine.records(state.position, index)) {
    for (let at = 0; at < records.length;) at += await state.applyAll(records.slice(at));
    await state.flush();
  }
  state.skipTo(index);
  await state.flush({ durable: true });
}

/** An upper bound, because a repeated request adds nothing. */
function entriesIn({ payload }: CommittedRecord): number {
  try {
    const item = decodeLogItem(payload);
    const requests = 'requests' in item ? item.requests : [];
    return requests.reduce((sum, request) => sum + entryCountOf(request), 0);
  } catch {
    // Every node skips a malformed record.
    return 0;
  }
}

function copyChecks(
  { identity: { signer } }: StoppedNode,
  { archive, mirrors = [] }: RecoverOptions,
): readonly RecoveryCheck[] {
  const checks = mirrors.map((mirror) => mirrorCheck(mirror, signer.verifier));
  return archive ? [...checks, archiveCheck(archive.files, signer.verifier)] : checks;
}

function witnessesOf(
  { identity: { signer }, state }: StoppedNode,
  { witnesses }: RecoverOptions,
): readonly RecoveryCheck[] {
  // A checkpoint inside a batch would be evidence against an honest log.
  const signAt = async (size: number): Promise<string | undefined> =>
    size === 0 || (await state.batchEnd(size - 1)) === size - 1
      ? signer.signCheckpoint({ size, root: rootAt(state, size) })
      : undefined;
  return witnesses ? witnessChecks(witnesses, state.balloon.size, signAt) : [];
}

function rootAt({ balloon }: StateMachine, size: number): Uint8Array {
  return size === 0 ? emptyRoot(hash) : balloon.snapshotAt(size - 1).snapshot.historyDigest;
}

interface Outcome {
  readonly result: CheckResult;
  readonly heads: readonly TreeHead[];
}

async function runCheck({ name, success, run }: RecoveryCheck): Promise<Outcome> {
  // Reads from an archive take no signal.
  async function timeout(signal: AbortSignal): Promise<never> {
    await once(signal, 'abort');
    throw new QedError('unreachable', `no response within ${TIMEOUT_MS / 1000} s`);
  }
  try {
    const heads = await withTimeout(TIMEOUT_MS, new AbortController().signal, (signal) =>
      Promise.race([run(signal), timeout(signal)]),
    );
    return { result: { name, status: 'verified', message: success }, heads };
  } catch (error) {
    return { result: checkFromError(name, error), heads: [] };
  }
}

function defer(name: string, finding: string): Result {
  const message = `${finding}; only a recovery applies the WAL and completes this check`;
  return { name, status: 'incomplete', message, isDeferred: true };
}

function compare({ result, heads }: Outcome, state: StateMachine, pending: number): Result {
  const { balloon } = state;
  const local = { size: balloon.size, rootAt: (size: number) => rootAt(state, size) };
  const fail = (message: string): CheckResult => ({
    ...result,
    status: 'failed',
    code: 'head-rollback',
    message,
  });
  if (heads.some((head) => relationOf(head, local) === 'other'))
    return fail('has a checkpoint of a different history');
  const signed = Math.max(0, ...heads.map(({ size }) => size));
  const available = balloon.size + pending;
  if (signed > available)
    return fail(`has a checkpoint of size ${signed}: this node lacks versions ${available} to ${signed - 1}`);
  if (signed <= balloon.size) return result;
  return defer(result.name, `has a checkpoint of size ${signed}`);
}

/** A node on etcd, or a restored directory, which bootstraps a cluster on first start anyway. */
async function withoutWal(
  identity: Identity,
  state: StateMachine,
  { path, etcd }: RecoverOptions,
): Promise<StoppedNode['engine']> {
  const { position } = state;
  const local = { last: { term: 0, index: position }, commitIndex: position, records: () => [] };
  const entered = await readRegistration(path);
  if (!entered) return { ...local, peers: [], forceNewCluster: () => Promise.resolve() };
  if (!etcd) throw new QedError('option-malformed', `cannot recover ${path}: --etcd-endpoints is required`);
  const place = etcdTarget(etcd, identity);
  const found = await inspectEtcd(place);
  function objection(): string | undefined {
    if (!found?.life) return undefined;
    const { life, members, last } = found;
    // An interrupted recovery leaves a new cluster without members, which begins at this position.
    const isInterrupted = members.length === 0 && life.base === position;
    if (life.id !== entered?.life.id && !isInterrupted)
      return 'holds another cluster of this log: the log was already recovered';
    if (life.base + last <= position) return undefined;
    return `has records up to index ${life.base + last}: start this node once so that it applies them`;
  }
  const check: RecoveryCheck = {
    name: 'etcd',
    success: found?.life
      ? 'has no record that this node lacks'
      : 'has no log under this prefix; old members and other prefixes are not checked',
    async run() {
      const message = objection();
      if (message !== undefined) throw new QedError('head-rollback', message);
      if (found?.life && found.last > 0) checkApplied(await inspectRecords(place, found.life), state);
      return [];
    },
  };
  return {
    ...local,
    peers: found?.members.filter(({ nodeId }) => nodeId !== identity.nodeId) ?? [],
    checks: [check],
    // The node registers at its next start. Old members cannot write under the new id.
    forceNewCluster: async (base) =>
      writeRegistration(path, { life: await replaceEpoch(place, found, base), id: 0 }),
  };
}

/** After a restore of etcd, other nodes may have reused indexes that this node has applied. */
function checkApplied(newest: readonly Uint8Array[], { records, count }: StateMachine): void {
  const ids = newest.flatMap((record) => idOf(record) ?? []);
  if (ids.length === 0)
    throw new QedError('busy', 'cannot be compared, because an erasure has purged its last records');
  if (ids.every((id) => records.find(id) !== undefined)) return;
  throw count > records.window
    ? new QedError('busy', 'its last records are too old to compare, or from another history')
    : new QedError(
        'head-rollback',
        'has a record that this node has not applied: other nodes have continued the log',
      );
}
