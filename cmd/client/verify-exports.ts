// qed verify OLD NEW: compares exports with each other, without the log.
import { createReadStream, statSync } from 'node:fs';
import { reasonOf } from '../../src/core/base/errors.ts';
import { VERDICT_EXIT_CODES } from '../../src/core/base/verdict.ts';
import { compareExports, type CompareOptions } from '../../src/client/compare-exports.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { eventJson } from '../../src/core/verify/logged-event.ts';
import { COMPARISON_CAVEATS, type ExportComparison } from '../../src/core/verify/saved/exports/compare.ts';
import { type ExportSource } from '../../src/core/verify/saved/exports/read-export.ts';
import { formatNumber } from '../../src/web/shared/format.ts';
import {
  describeComparison,
  type ComparisonText,
  type EventSection,
  type FileText,
} from '../../src/web/verifier/comparison/describe.ts';
import { comparisonReport } from '../../src/web/verifier/comparison/report.ts';
import { eventTable } from '../../src/web/verifier/event-table.ts';
import { formatJson } from '../cli/command.ts';
import { usage } from '../cli/flags.ts';
import { writeOutputParts } from '../cli/output-file.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { formatTable } from '../cli/table.ts';
import { wrap } from '../cli/text-width.ts';
import { visible } from './print-events.ts';
import { formatVerdict } from './print.ts';
import { checkReportPath } from './verify-report.ts';

/** Maximum number of events that are printed for one kind of difference, without --show-events. */
const PRINTED_MAX = 20;
const USE_REPORT = '--report FILE.html lists them all';

interface OutputFlags {
  readonly json: boolean;
  readonly verbose: boolean;
  readonly 'show-events': boolean;
  readonly report: string | undefined;
}

export async function verifyExports(
  paths: readonly string[],
  options: CompareOptions,
  flags: OutputFlags,
  context: ProcessContext,
): Promise<void> {
  if (flags.report !== undefined) checkReportPath(flags.report);
  const comparison = await compareExports(sourcesOf(paths, context), options);
  const text = describeComparison(comparison);
  context.exit(VERDICT_EXIT_CODES[comparison.status]);
  if (flags.json) context.out(formatJson(comparisonJson(comparison, text)));
  else {
    print(text, flags, context);
    const { status, ahead } = comparison;
    const caveats = ahead.length > 0 ? ['check the order: give the newest export last'] : [];
    context.err(
      formatVerdict({ status, checks: [], notChecked: [] }, { headline: text.title, caveats }),
      status,
    );
  }
  if (flags.report === undefined) return;
  await writeOutputParts(flags.report, '--report', comparisonReport(comparison, context.now()));
  context.err(`The report is in ${flags.report}.`);
}

const unreadable = (path: string, cause: unknown) =>
  usage(`${path} cannot be read: ${reasonOf(cause)}`, { cause });

function sizeOf(path: string): number {
  try {
    const stat = statSync(path);
    if (stat.isFile()) return stat.size;
  } catch (cause) {
    throw unreadable(path, cause);
  }
  throw usage(`${path} is not a regular file`, { hint: 'A comparison may read it twice, so save it first.' });
}

/** One progress bar covers the verification of all files, and another each further reading. */
function sourcesOf(paths: readonly string[], context: ProcessContext): readonly ExportSource[] {
  const sizes = paths.map(sizeOf);
  const verifying = { done: 0, total: sizes.reduce((sum, size) => sum + size), unit: 'MB verified' };
  return paths.map((path, at) => {
    let readings = 0;
    async function* read(): AsyncGenerator<Buffer, void> {
      const step =
        readings++ === 0 ? verifying : { done: 0, total: sizes[at]!, unit: `MB of file ${at + 1} listed` };
      try {
        for await (const part of createReadStream(path) as AsyncIterable<Buffer>) {
          step.done += part.length;
          context.progress(Math.floor(step.done / 1e6), Math.ceil(step.total / 1e6), step.unit);
          yield part;
        }
      } catch (cause) {
        throw unreadable(path, cause);
      }
    }
    return { name: path, read };
  });
}

function print(text: ComparisonText, flags: OutputFlags, context: ProcessContext): void {
  const { title, sections, paragraphs, files, limits } = text;
  const blocks = [
    [title],
    ...sections.filter(({ events }) => events.length > 0).map((section) => sectionLines(section, flags)),
    paragraphs.map((paragraph) => wrap(paragraph).replaceAll('\n    ', '\n')),
    ['Files, in the order that you gave:', ...files.flatMap((file) => fileLines(file, flags))],
    flags.verbose ? ['Not checked:', ...limits.map((limit) => wrap(`  ${limit}`))] : [],
  ];
  context.out(
    blocks
      .filter(({ length }) => length > 0)
      .map((lines) => lines.join('\n'))
      .join('\n\n'),
  );
}

function sectionLines({ title, explanation, count, events }: EventSection, flags: OutputFlags): string[] {
  const shown = flags['show-events'] ? events : events.slice(0, PRINTED_MAX);
  const { titles, rows } = eventTable(shown.map(({ event }) => event));
  const table = [titles, ...rows.map(({ cells }) => cells)].map((cells) => cells.map(visible));
  const [head, ...lines] = formatTable(table).split('\n');
  const advice = count === events.length ? 'use --show-events' : USE_REPORT;
  return [
    `${title}:`,
    wrap(`  ${explanation}`),
    `  ${head}`,
    ...shown.flatMap(({ event, note }, at) => [
      `  ${lines[at]}`,
      wrap(
        `    ${flags.verbose || event.text === undefined ? visible(rows[at]!.heading) : `Version ${event.version}`}. ${note}`,
      ),
    ]),
    ...(count > shown.length ? [`  and ${formatNumber(count - shown.length)} more: ${advice}`] : []),
  ];
}

function fileLines({ name, summary, problems, unconfirmedKey, facts }: FileText, { verbose }: OutputFlags) {
  const lines = [
    summary,
    ...problems,
    ...(unconfirmedKey === undefined ? [] : [`Then add it with another --trust: ${unconfirmedKey}`]),
    ...(verbose ? facts.map(([fact, value]) => `${fact}: ${value}`) : []),
  ];
  return [`  ${name}`, ...lines.map((line) => wrap(`    ${line}`))];
}

function comparisonJson(comparison: ExportComparison, { title, paragraphs }: ComparisonText): object {
  const { status, isProof, ahead, unchanged, files, rejected, differences } = comparison;
  const cuts = differences
    .filter(({ count, events }) => events.length > 0 && events.length < count)
    .map(
      ({ kind, count, events }) =>
        `The list of "${kind}" events is cut at ${formatNumber(events.length)} of ${formatNumber(count)}: ${USE_REPORT}.`,
    );
  return {
    verified: status === 'verified',
    verdict: {
      status,
      checks: [{ name: 'comparison', status, message: title }],
      notChecked: COMPARISON_CAVEATS,
    },
    proof: isProof,
    reordered: ahead.length > 0,
    notes: [...paragraphs, ...cuts],
    files: files.map(({ name, vkey, isConfirmed, content, checks }) => ({
      name,
      vkey,
      confirmed: isConfirmed,
      time: content.snapshot.time,
      size: content.snapshot.version + 1,
      root: encodeHex(content.snapshot.historyDigest),
      events: content.eventCount,
      checks,
    })),
    rejected,
    unchanged,
    differences: differences.map(({ kind, count, events, versions }) => ({
      kind,
      count,
      events: events.map(({ event, file, other, erasure }) => ({
        ...eventJson(event),
        erasure: erasure ?? event.erasure,
        expiresAt: event.expiresAt,
        file,
        other: kind === 'added' ? undefined : other,
      })),
      versions,
    })),
  };
}
