// Puts a case to each place that compares a kept checkpoint with a history. A caller answers
// "verified", "evidence" for a refusal with conclusive evidence, or else its status and error code.
import { Audit } from '../../agents/auditor/audit-loop.ts';
import { compareCheckpoint, observe } from '../../agents/auditor/one-shot/external-checkpoints.ts';
import {
  compareStoredCheckpoints,
  readStoredCheckpoints,
} from '../../agents/auditor/one-shot/stored-checkpoints.ts';
import { checkStoredHead } from '../../agents/auditor/one-shot/target.ts';
import { openReplayer, type Replayer } from '../../agents/auditor/pass.ts';
import { type AlertInput } from '../../agents/runtime/alerts/alerts.ts';
import { type WatchContext } from '../../agents/runtime/log/watch-context.ts';
import { HeadTracker } from '../../agents/runtime/snapshots/head-tracker.ts';
import { approveOwnBranch } from '../../agents/witness/cosigned-check.ts';
import { openWitness } from '../../agents/witness/witness.ts';
import { compareWithHead } from '../../cmd/client/compare-head.ts';
import { copyArchive } from '../../src/server/archive/copy/copy-archive.ts';
import { checkpointName } from '../../src/server/archive/object-names.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { checkFromError, type CheckResult } from '../../src/core/base/verdict.ts';
import { decodeHex, decodeJson, encodeBase64, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { watchLog } from '../../src/delivery/feed/source.ts';
import { openStateFile } from '../../src/delivery/feed/state-file.ts';
import { watchHealth } from '../../src/server/runtime/health.ts';
import { createForkGuard } from '../../src/server/runtime/safety/fork-guard.ts';
import { parseSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { compareWithStored } from '../../src/server/replay/stored-head.ts';
import { memoryDisk, openMemoryStore } from '../../src/server/storage/memory.ts';
import { tileBytes, type TileName } from '../../src/core/trees/history/tlog-tiles.ts';
import { verifyEvidence } from '../../src/core/verify/evidence/verify.ts';
import { latest } from '../../src/core/verify/live/accept-snapshot.ts';
import { type LogCaller } from '../../src/core/verify/live/caller.ts';
import { Comparison, ComparedLog } from '../../src/core/verify/live/compare.ts';
import { openVerifier, type VerifierOptions } from '../../src/core/verify/live/open-verifier.ts';
import { openSnapshot } from '../../src/core/verify/snapshot-head.ts';
import { trustKey, type TrustRoot } from '../../src/core/verify/trust.ts';
import { type Caveat } from '../../src/core/verify/caveats.ts';
import { continuesVisits } from '../../src/web/viewer/key-change/continuity.ts';
import { filesOfLog } from '../fakes/memory-files.ts';
import { memoryObjectStore } from '../fakes/memory-object-store.ts';
import { signedTreeOf } from '../fixtures/log-source.ts';
import { loggerTo } from '../fixtures/silent-logger.ts';
import { publishLog } from '../fixtures/publish-log.ts';
import { readersOf } from '../fixtures/replay-inputs.ts';
import { NATIVE, witness as cosignerOf, type SignedLog } from '../fixtures/signed-log.ts';
import { withTempDir } from '../fixtures/temp.ts';
import { FIRST_TRUST, type Case, type View } from './cases.ts';

const { hash } = NATIVE;
const { signal } = new AbortController();
const now = () => 1_800_000_000_000;
const logger = loggerTo(() => undefined);

/** Builds a fixture once for each view, because most views occur in many cases. */
function perView<Value>(build: (view: View) => Value): (view: View) => Value {
  const built = new Map<SignedLog, Value[]>();
  return (view) => {
    if (!built.has(view.log)) built.set(view.log, []);
    return (built.get(view.log)![view.size] ??= build(view));
  };
}

const jsonOf = perView(({ log, size }) => log.signedSnapshot(size - 1));
const headOf = perView((view) =>
  openSnapshot(trustKey(view.log.trust.log), parseSignedSnapshot(jsonOf(view)), 'live', NATIVE),
);
const treeOf = perView(async ({ log, size }) => ({ ...(await signedTreeOf(log, size)), hash }));

const isConclusive = (evidence: unknown): boolean =>
  evidence !== undefined && verifyEvidence(evidence, { log: FIRST_TRUST.log }, NATIVE).conclusive;

function answerOf({ status, code, evidence }: CheckResult & { readonly evidence?: unknown }): string {
  if (status === 'verified') return status;
  return status === 'failed' && isConclusive(evidence) ? 'evidence' : `${status} ${code}`;
}

async function attempt(run: () => unknown, evidence: readonly unknown[] = []): Promise<string> {
  try {
    await run();
    return 'verified';
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    return answerOf({ ...checkFromError('comparison', error), evidence: evidence[0] });
  }
}

function nodeOf({ shown: { log, size }, spoilsProofs }: Case) {
  return {
    incremental(start: number, end: number) {
      if (end >= size) return Promise.reject(new QedError('version-unknown', 'not reached'));
      const proof = log.incremental(start, end);
      return Promise.resolve(
        spoilsProofs ? { ...proof, hashes: proof.hashes.with(0, '0'.repeat(64)) } : proof,
      );
    },
    covering: (version: number) => Promise.resolve(headOf({ log, size: version + 1 }).signed),
    tile: (name: TileName) => Promise.resolve(tileBytes(log.balloon.view, name)),
    failover: () => undefined,
  };
}

function sessionOf(one: Case, options: Partial<VerifierOptions> = {}) {
  const caller: LogCaller = {
    call: () => Promise.reject(new Error('unexpected request')),
    callJson({ path, body }) {
      if (!body)
        return Promise.resolve(jsonOf(path === '/snapshots/0' ? { ...one.shown, size: 1 } : one.shown));
      const { start, end } = decodeJson(body) as { start: number; end: number };
      return nodeOf(one).incremental(start, end);
    },
    rotate: () => undefined,
  };
  return openVerifier(caller, {
    trust: one.trust,
    tenant: undefined,
    primitives: NATIVE,
    now,
    sleep: () => Promise.resolve(),
    defer: queueMicrotask,
    timeoutMs: 1_000,
    ...options,
  });
}

export function client(one: Case): Promise<string> {
  const evidence: unknown[] = [];
  const headStore = { load: () => Promise.resolve(jsonOf(one.kept)), save: () => Promise.resolve() };
  const session = sessionOf(one, { headStore, onEvidence: (found) => evidence.push(found) });
  return attempt(() => latest(session), evidence);
}

export async function viewerKeyChange(one: Case): Promise<string> {
  const session = sessionOf(one, { trust: trustKey(one.trust.log) });
  const visit = { vkey: one.kept.log.signer.vkey, head: jsonOf(one.kept), seenAt: undefined };
  return (await continuesVisits(session, [visit])) ? 'verified' : 'warns';
}

export function feed(one: Case): Promise<string> {
  return withTempDir(async (directory) => {
    const before = openStateFile(`${directory}/positions`);
    await before.bind(FIRST_TRUST).save(new Map([['feed', { stream: '', next: one.kept.size }]]));
    await before.headStore().save(jsonOf(one.kept));

    const state = openStateFile(`${directory}/positions`);
    const { next } = state.bind(one.trust).saved.get('feed')!;
    if (next !== Math.min(one.kept.size, one.trust.past[0]?.size ?? Infinity)) return `resumes at ${next}`;
    const evidence: unknown[] = [];
    const session = sessionOf(one, {
      headStore: state.headStore(),
      onEvidence: (found) => evidence.push(found),
    });
    return attempt(() => watchLog(session, undefined, signal), evidence);
  });
}

export async function verifyCompare(one: Case): Promise<string> {
  const { comparison, evidence } = await new Comparison(new ComparedLog(sessionOf(one), one.trust, [])).run([
    headOf(one.kept).note,
  ]);
  return answerOf({ ...comparison, evidence });
}

/** The file is from the log as it is now, so only the stored head can differ. */
export async function verifyCompareStoredHead(one: Case): Promise<string> {
  const log = new ComparedLog(sessionOf(one), one.trust, [headOf(one.kept).note]);
  const { comparison, evidence } = await new Comparison(log).run([headOf(one.shown).note]);
  return log.skipsStoredHead && comparison.status === 'verified'
    ? 'not checked'
    : answerOf({ ...comparison, evidence });
}

/** Offline, only a file of the stored head's size can be compared. */
export async function verifyOffline({ kept, shown, trust }: Case): Promise<string> {
  const file = headOf({ ...shown, size: Math.min(kept.size, shown.size) });
  const caveats: Caveat[] = [];
  const answer = await attempt(() => caveats.push(...compareWithHead([file], jsonOf(kept), trust)));
  return caveats.length > 0 ? 'not checked' : answer;
}

export async function auditStoredHead({ kept, shown, trust }: Case): Promise<string> {
  const signed = await treeOf(shown);
  const comparison = await compareWithStored(trust, { ...headOf(kept), earlier: [] }, signed, hash);
  const [check] = checkStoredHead(comparison, signed.target, kept.size);
  if (check && check.status !== 'verified') return answerOf(check);
  return comparison.relation === 'consistent' && comparison.matched === kept.size
    ? 'verified'
    : 'not checked';
}

export async function auditCompare({ kept, shown, trust }: Case): Promise<string> {
  const files = filesOfLog(kept.log, kept.size);
  const [observation] = await observe([{ files, isCompared: true, publishes: false }], trust);
  return answerOf(await compareCheckpoint(observation!, { ...(await treeOf(shown)), trust }));
}

export async function auditLockedCheckpoints({ kept, shown, trust }: Case): Promise<string> {
  const { note, key } = headOf(kept);
  const store = memoryObjectStore(new Map([[checkpointName(kept.size, key), encodeUtf8(note)]]));
  const stored = await readStoredCheckpoints(store, trust);
  const { checks, caveats } = await compareStoredCheckpoints(stored, { ...(await treeOf(shown)), trust }, 0);
  return checks.length === 0 && caveats.length > 0 ? 'not checked' : answerOf(checks[0]!);
}

async function replay({ run }: Replayer, view: View): Promise<void> {
  const { target: head, tree } = await treeOf(view);
  const readers = readersOf(() => view.log);
  const violation = await run({ head, tree, readers, newestTree: () => Promise.resolve(tree) });
  if (violation) throw violation.error;
}

async function replayEach(views: readonly View[], trust: TrustRoot, statePath?: string): Promise<void> {
  const replayer = await openReplayer({ trust, hash, now, publicOnly: true, statePath });
  try {
    for (const view of views) await replay(replayer, view);
  } finally {
    await replayer.close();
  }
}

export function auditorPass({ kept, shown, trust }: Case): Promise<string> {
  return attempt(() => replayEach([kept, shown], trust));
}

export function auditorRestart({ kept, shown, trust }: Case): Promise<string> {
  return withTempDir(async (path) => {
    await replayEach([kept], FIRST_TRUST, path);
    return attempt(() => replayEach([shown], trust, path));
  });
}

/** The context of an agent, and the first alert or condition that it has raised. */
function agentOf({ log }: TrustRoot) {
  const raised: string[] = [];
  const context: WatchContext = {
    log,
    primitives: NATIVE,
    now,
    raise: ({ evidence, code }: AlertInput) =>
      void raised.push(isConclusive(evidence) ? 'evidence' : `alert ${code}`),
    conditions: {
      set: (_kind, _subject, problem) => {
        if (problem) raised.push(`alert ${problem.code}`);
      },
      open: () => [],
      waited: () => ({}),
    },
  };
  return { context, alert: () => raised[0] };
}

export async function auditorLoop({ kept, shown, trust }: Case): Promise<string> {
  const { context, alert } = agentOf(trust);
  const replayer = await openReplayer({ trust, hash, now, publicOnly: true });
  await replay(replayer, shown);
  let answer = 'verified';
  const tracker = {
    head: headOf(shown).signed,
    offer: () => void (answer = 'pending'),
    pending: () => [],
    knownSize: () => shown.size,
  };
  const source = { files: filesOfLog(shown.log), readers: readersOf(() => shown.log) };
  new Audit({ ...context, ...source, tracker, replayer, logger }).offer(headOf(kept).signed);
  await replayer.close();
  return alert() ?? answer;
}

export async function agentTracker(one: Case): Promise<string> {
  const state = openMemoryStore(memoryDisk());
  async function follow(view: View, trust: TrustRoot): Promise<string> {
    const { context, alert } = agentOf(trust);
    const provers = () => [{ url: 'node', client: nodeOf(one) }];
    const onFailure = () => undefined;
    const tracker = await HeadTracker.open({ ...context, trust, state, provers, onFailure, signal });
    await tracker.verify(headOf(view).signed);
    await tracker.link();
    if (tracker.head?.checkpoint !== headOf(view).note) return alert() ?? 'pending';
    return alert() ? `${alert()}, continues` : 'verified';
  }
  await follow(one.kept, FIRST_TRUST);
  return follow(one.shown, one.trust);
}

export async function witnessRequest(one: Case): Promise<string> {
  const { kept, shown, trust } = one;
  const { addCheckpoint } = openWitness({
    log: () => trust.log,
    cosigner: cosignerOf(3),
    store: openMemoryStore(memoryDisk()),
    primitives: NATIVE,
    now,
    head: () => undefined,
    onConflict: () => undefined,
  });
  await addCheckpoint(encodeUtf8(`old 0\n\n${headOf(kept).note}`));
  const proof =
    kept.size < shown.size ? await nodeOf(one).incremental(kept.size - 1, shown.size - 1) : undefined;
  const lines = (proof?.hashes ?? []).map((hex) => `${encodeBase64(decodeHex(hex)!)}\n`).join('');
  const { status } = await addCheckpoint(encodeUtf8(`old ${kept.size}\n${lines}\n${headOf(shown).note}`));
  return status === 200 ? 'verified' : `status ${status}`;
}

export async function witnessCosigned(one: Case): Promise<string> {
  let evidence: unknown;
  const options = {
    log: () => one.trust.log,
    head: () => headOf(one.shown).signed,
    primitives: NATIVE,
    client: nodeOf(one),
    onConflict: (found: unknown) => void (evidence = found),
  };
  const approval = await approveOwnBranch(options, () => true)(headOf(one.kept));
  return { yes: 'verified', later: 'pending', never: isConclusive(evidence) ? 'evidence' : 'never' }[
    approval
  ];
}

const archiveOf = perView(async ({ log, size }) => {
  const store = memoryObjectStore();
  await publishLog(store, log, { batches: size, segmentLength: 256 });
  return store;
});

const backupOf = perView(async (view) => {
  const to = memoryObjectStore();
  await copyArchive({ from: await archiveOf(view), to, trust: FIRST_TRUST, now });
  return to.content;
});

export async function archiveCopy({ kept, shown, trust }: Case): Promise<string> {
  const from = await archiveOf(shown);
  const to = memoryObjectStore(new Map(await backupOf(kept)));
  return attempt(() => copyArchive({ from, to, trust, now }));
}

export async function nodeGuard({ kept, shown, trust }: Case): Promise<string> {
  const { tree } = await treeOf(shown);
  const guard = createForkGuard({
    log: trust.log,
    held: () => tree,
    linearize: () => Promise.resolve(),
    watch: watchHealth(),
    logger,
  });
  return (await guard.checkCheckpoint(headOf(kept).note, 'a peer').finally(guard.close))
    ? 'verified'
    : 'stops';
}
