// The HTML report of qed verify, in the words of the offline verifier.
import { existsSync, statSync } from 'node:fs';
import { dateOf } from '../../src/client/display/date-of.ts';
import { describeNotChecked } from '../../src/client/display/describe-caveat.ts';
import {
  checksSection,
  escape,
  factsSection,
  notCheckedSection,
  page,
} from '../../src/web/report/html-page.ts';
import { reasonOf } from '../../src/core/base/errors.ts';
import { checkFromError } from '../../src/core/base/verdict.ts';
import { type FileRequest } from '../../src/client/verify-file.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { formatVkey } from '../../src/core/crypto/vkey.ts';
import { type CheckedFile } from '../../src/core/verify/saved/file.ts';
import { type TrustRoot } from '../../src/core/verify/trust.ts';
import { describeFile, headingOf, TOO_LARGE, type FileReport } from '../../src/web/verifier/verify-file.ts';
import { eventsSection } from '../../src/web/report/html-events.ts';
import { usage } from '../cli/flags.ts';
import { writeOutputFile } from '../cli/output-file.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { visible } from './print-events.ts';

const EVENTS_MAX = 10_000;
const CLASSES = { good: 'verified', partial: 'partial', warn: 'incomplete', bad: 'failed' } as const;

interface Subject {
  readonly proof: string;
  readonly trust: TrustRoot;
  readonly request: FileRequest & { readonly now: number };
}

/** Throws if a report would replace another kind of file, such as an export. */
export function checkReportPath(path: string): void {
  if (existsSync(path) && statSync(path).isFile() && !/\.html?$/i.test(path))
    throw usage(`--report: ${path} exists and is not an HTML file`, { hint: 'Choose another name.' });
}

async function writeReport(path: string, html: string, context: ProcessContext): Promise<void> {
  try {
    await writeOutputFile(path, html);
    context.err(`The report is in ${path}.`);
  } catch (cause) {
    throw usage(`--report: ${path} cannot be written: ${reasonOf(cause)}`, { cause });
  }
}

export function openReport(path: string, { proof, trust, request }: Subject, context: ProcessContext) {
  checkReportPath(path);

  async function save(...sections: readonly string[]): Promise<void> {
    const facts = factsSection('This verification', [
      ['When', dateOf(request.now)],
      ['Trusted key', formatVkey(trust.log)],
    ]);
    await writeReport(
      path,
      page(`Verification of ${proof}`, request.now, [...sections, facts].join('\n')),
      context,
    );
  }

  return {
    async write(checked: CheckedFile): Promise<void> {
      const { tone, title, detail, scope, verdict, events } = describeFile(checked, trust, request);
      const { content } = checked;
      const digest =
        'eventDigest' in content ? [['Event digest', encodeHex(content.eventDigest)] as const] : [];
      await save(
        headline(CLASSES[tone], headingOf({ title, tone, verdict }), detail),
        factsSection(
          'What the file covers',
          [...scope, ...digest].map(([name, value]) => [name, visible(value)]),
        ),
        checksSection(verdict.checks.map((check) => ({ ...check, message: visible(check.message) }))),
        notCheckedSection(describeNotChecked(verdict)),
        listEvents(events),
      );
    },
    /** Replaces the report of an earlier run. Never throws, which would hide the error. */
    async reject(error: unknown): Promise<void> {
      const { status, message } = checkFromError('file', error);
      const title = status === 'failed' ? 'Failed: do not trust this file' : 'The file could not be verified';
      try {
        await save(headline(status, title, message));
      } catch (cause) {
        context.err(reasonOf(cause));
      }
    },
  };
}

function headline(status: string, title: string, detail: string): string {
  return `<div class="verdict ${status}">${escape(title)}<p>${escape(visible(detail))}</p></div>`;
}

function listEvents(events: FileReport['events']): string {
  if (!events) return `<h2>Events</h2>\n<section>${TOO_LARGE}</section>`;
  if (events.length === 0) return '';
  const title = events.length > EVENTS_MAX ? `The first ${EVENTS_MAX} events` : 'Events';
  return `<h2>${title}</h2>\n${eventsSection(events.slice(0, EVENTS_MAX))}`;
}
