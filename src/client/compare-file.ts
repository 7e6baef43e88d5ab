// Verifies a file that someone has kept, and compares its checkpoints with the log.
import { usage } from '../base/errors.ts';
import { type Evidence } from '../verify/evidence/evidence.ts';
import { Comparison } from '../verify/live/compare.ts';
import { CheckpointReader, hasOnlyCheckpoints } from '../verify/saved/checkpoints.ts';
import { concludeFile, openFile, type CheckedFile, type FileContext } from '../verify/saved/file.ts';
import { splitLines, type ProofFile } from '../verify/saved/format.ts';
import { type TrustRoot } from '../verify/trust.ts';
import { type Session } from './session.ts';
import { readRequest, type FileRequest } from './verify-file.ts';

export interface ComparedFile extends CheckedFile {
  /** The log's latest checkpoint, if it sent a valid one. */
  readonly checkpoint?: string | undefined;
  /** The proof that the log has signed another history. */
  readonly evidence?: Evidence | undefined;
}

/** The session must have no stored head. Throws if the file is a proof that does not verify. */
export async function compareFile(
  session: Session,
  file: ProofFile,
  request: FileRequest,
  trust: TrustRoot,
  isTenantImplied: boolean,
): Promise<ComparedFile> {
  const context = { ...readRequest(request), trust, primitives: session.primitives, isTenantImplied };
  const comparison = new Comparison(session, trust);
  const rest = splitLines(file);
  const start = await rest.next();
  const first = start.done === true ? '' : start.value;
  async function* lines(): AsyncGenerator<string, void> {
    yield first;
    yield* rest;
  }
  const compare = hasOnlyCheckpoints(first) ? compareCheckpoints : compareProof;
  try {
    return await compare(lines(), comparison, context);
  } finally {
    await rest.return();
  }
}

async function compareProof(lines: AsyncIterable<string>, comparison: Comparison, context: FileContext) {
  const reader = openFile(context);
  for await (const line of lines) reader.push(line);
  const opened = reader.end();
  if (!opened.history) throw usage('evidence needs no comparison with the log', { hint: 'Omit --compare.' });
  // Concluding throws unless the file is authentic.
  const { heads } = concludeFile(opened, context);
  const { checkpoint, evidence, comparison: check } = await comparison.run(heads.map(({ note }) => note));
  return { ...concludeFile({ ...opened, checks: [...opened.checks, check] }, context), checkpoint, evidence };
}

async function compareCheckpoints(
  lines: AsyncIterable<string>,
  comparison: Comparison,
  context: FileContext,
) {
  const reader = new CheckpointReader();
  const result = await comparison.run(reader.notesOf(lines));
  const { count, largest, signature, checkpoint, evidence } = result;
  const quorum = result.comparison.status === 'verified' ? await comparison.checkQuorum() : [];
  const checks = [...(signature ? [signature] : []), ...quorum, result.comparison];
  const statement = reader.statement({ kind: 'checkpoints', count, size: largest?.size ?? 0 }, checks);
  const checked = concludeFile({ ...statement, history: undefined }, context);
  return { ...checked, heads: largest ? [largest] : [], checkpoint, evidence };
}
