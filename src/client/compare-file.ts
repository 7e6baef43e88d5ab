// Verifies a file that someone has kept, and compares its checkpoints with the log.
import { usage } from '../core/base/errors.ts';
import { type Evidence } from '../core/verify/evidence/evidence.ts';
import { Comparison, type ComparedLog } from '../core/verify/live/compare.ts';
import { CheckpointReader, hasOnlyCheckpoints } from '../core/verify/saved/checkpoints.ts';
import { concludeFile, openFile, type CheckedFile, type FileContext } from '../core/verify/saved/file.ts';
import { splitLines, type ProofFile } from '../core/verify/saved/format.ts';
import { readRequest, type FileRequest } from './verify-file.ts';
import { isRevoked } from '../core/verify/relate.ts';
import { signatureCheck, type Check } from '../core/verify/checks.ts';
import { withCaveats, type Caveat } from '../core/verify/caveats.ts';

export interface ComparedFile extends CheckedFile {
  /** True if it is the stored head, and not the file, that the log is not shown to extend. */
  readonly concernsStoredHead?: boolean | undefined;
  /** The proof that the log has signed another history. */
  readonly evidence?: Evidence | undefined;
}

/** Throws if the file is a proof that does not verify. */
export async function compareFile(
  log: ComparedLog,
  file: ProofFile,
  request: FileRequest,
  isTenantImplied: boolean,
): Promise<ComparedFile> {
  const { trust, session } = log;
  const context = { ...readRequest(request), trust, primitives: session.primitives, isTenantImplied };
  const rest = splitLines(file);
  const start = await rest.next();
  const first = start.done === true ? '' : start.value;
  async function* lines(): AsyncGenerator<string, void> {
    yield first;
    yield* rest;
  }
  const compare = hasOnlyCheckpoints(first) ? compareCheckpoints : compareProof;
  try {
    const { verdict, ...compared } = await compare(lines(), log, context);
    const skipped: Caveat[] = log.skipsStoredHead ? [{ code: 'stored-head', cause: 'disowned' }] : [];
    return { ...compared, verdict: withCaveats(verdict, skipped) };
  } finally {
    await rest.return();
  }
}

async function compareProof(lines: AsyncIterable<string>, log: ComparedLog, context: FileContext) {
  const reader = openFile(context);
  for await (const line of lines) reader.push(line);
  const opened = reader.end();
  if (!opened.history) throw usage('evidence needs no comparison with the log', { hint: 'Omit --compare.' });
  const { heads, largest } = opened.history;
  const needsLog = isRevoked(log.trust, largest) && !opened.history.declaredLoss();
  // Concluding throws unless the file is authentic.
  if (!needsLog) concludeFile(opened, context);
  const comparison = new Comparison(log);
  const {
    evidence,
    concernsStoredHead,
    comparison: check,
  } = await comparison.run(heads.map(({ note }) => note));
  const checks = [...opened.checks, check];
  const compared = needsLog
    ? {
        ...opened,
        history: undefined,
        checks: [...(await authenticateByLog(check, comparison, log)), ...checks],
      }
    : { ...opened, checks };
  return { ...concludeFile(compared, context), heads, evidence, concernsStoredHead };
}

/** A revoked key proves nothing, but a snapshot that extends the file authenticates it. */
async function authenticateByLog(
  { status }: Check,
  comparison: Comparison,
  { snapshot }: ComparedLog,
): Promise<readonly Check[]> {
  if (status === 'verified' && snapshot)
    return [signatureCheck(snapshot.key, snapshot.size), ...(await comparison.checkQuorum())];
  const message = "the file's key is revoked, and the log has not confirmed the file";
  return [{ name: 'signature', status: 'incomplete', code: 'key-revoked', message }];
}

async function compareCheckpoints(lines: AsyncIterable<string>, log: ComparedLog, context: FileContext) {
  const reader = new CheckpointReader();
  const comparison = new Comparison(log);
  const result = await comparison.run(reader.notesOf(lines));
  const { count, largest, signature, evidence, concernsStoredHead } = result;
  const quorum = result.comparison.status === 'verified' ? await comparison.checkQuorum() : [];
  const checks = [...(signature ? [signature] : []), ...quorum, result.comparison];
  const statement = reader.statement({ kind: 'checkpoints', count, size: largest?.size ?? 0 }, checks);
  const checked = concludeFile({ ...statement, history: undefined }, context);
  return { ...checked, heads: largest ? [largest] : [], evidence, concernsStoredHead };
}
