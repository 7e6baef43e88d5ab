// The output of qed verify --compare: the log's snapshot, and one verdict for several files.
import { QedError } from '../../src/core/base/errors.ts';
import {
  checkFromError,
  decideVerdict,
  hasPassed,
  VERDICT_EXIT_CODES,
  type Brief,
} from '../../src/core/base/verdict.ts';
import { type ComparedFile } from '../../src/client/compare-file.ts';
import { type Evidence } from '../../src/core/verify/evidence/evidence.ts';
import { type ComparedLog } from '../../src/core/verify/live/compare.ts';
import { listCaveats, caveatsOf, type ScopedVerdict } from '../../src/core/verify/caveats.ts';
import { describeEvidence, EVIDENCE_PATH, writeEvidence } from '../audit/evidence-file.ts';
import { formatJson } from '../cli/command.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { counted, visible } from './print-events.ts';
import { printFields, reportVerdict, type VerdictFlags } from './print.ts';
import { briefOf } from './verify-summary.ts';

/** The log's own date for its last event. A date beyond the range of `Date` stays a number. */
function dateOf(time: number): string {
  const date = new Date(time);
  return Number.isNaN(date.getTime()) ? String(time) : date.toISOString();
}

/** A log can replay an old state, which only its size and date give away. */
export function snapshotFields({ snapshot }: ComparedLog): Readonly<Record<string, string>> {
  if (!snapshot) return {};
  return {
    'Compared with': `the log of ${counted(snapshot.size, 'event')}, as of ${dateOf(snapshot.signed.snapshot.time)}`,
  };
}

export function comparisonJson({ snapshot }: ComparedLog, evidencePath: string | undefined): object {
  return {
    checkpoint: snapshot?.note ?? null,
    snapshot: snapshot ? { size: snapshot.size, time: dateOf(snapshot.signed.snapshot.time) } : null,
    evidence: evidencePath === undefined ? [] : [evidencePath],
  };
}

interface FileResult extends Brief {
  readonly path: string;
  readonly verdict: ScopedVerdict;
  readonly evidence?: Evidence | undefined;
}

interface Files {
  readonly paths: readonly string[];
  readonly log: ComparedLog;
  /** Verifies a file, and compares it with `log`. */
  readonly compare: (path: string) => Promise<ComparedFile>;
}

/** Compares the files in turn. The least favourable verdict is that of the command. */
export async function compareAllWithLog(
  { paths, log, compare }: Files,
  flags: VerdictFlags & { readonly json: boolean; readonly evidence: string | undefined },
  context: ProcessContext,
): Promise<void> {
  const results: FileResult[] = [];
  for (const path of paths) results.push(await resultOf(path, compare));
  const checks = results.flatMap(({ path, verdict }) =>
    verdict.checks.map((check) => ({ ...check, message: `${path}: ${check.message}` })),
  );
  const ofAllFiles = results.flatMap(({ verdict }) => caveatsOf(verdict));
  const verdict = { ...decideVerdict(['comparison'], checks), ...listCaveats(ofAllFiles) };
  context.exit(VERDICT_EXIT_CODES[verdict.status]);
  const evidence = results.find((result) => result.evidence)?.evidence;
  const saved = evidence && (await writeEvidence(flags.evidence ?? EVIDENCE_PATH, evidence, context));
  if (flags.json) {
    const files = results.map((result) => ({ path: result.path, verdict: result.verdict }));
    context.out(
      formatJson({ verified: verdict.status === 'verified', verdict, files, ...comparisonJson(log, saved) }),
    );
    return;
  }
  for (const { path, headline, caveats = [] } of results)
    for (const line of [`${path}: ${headline}`, ...caveats.map((caveat) => `  ${caveat}`)])
      context.out(visible(line));
  printFields(snapshotFields(log), context);
  const worst = results.find((result) => result.verdict.status === verdict.status)!;
  const headline = hasPassed(verdict.status)
    ? `the log extends each of the ${paths.length} files`
    : `${visible(worst.path)}: ${worst.headline}`;
  reportVerdict(verdict, { headline }, flags, context);
  if (saved !== undefined) context.err(describeEvidence(saved, flags.trust!));
}

/** Keeps no events, so that memory does not grow with the number of files. */
async function resultOf(path: string, compare: Files['compare']): Promise<FileResult> {
  try {
    const compared = await compare(path);
    return { path, verdict: compared.verdict, evidence: compared.evidence, ...briefOf(compared) };
  } catch (error) {
    // One damaged file must not hide what the others prove.
    if (!(error instanceof QedError) || error.kind === 'bug') throw error;
    const verdict = { ...decideVerdict(['file'], [checkFromError('file', error)]), notChecked: [] };
    const headline =
      verdict.status === 'failed' ? 'the file is not authentic' : 'the file could not be verified';
    return { path, verdict, headline };
  }
}
