// The result of comparing exports: one sentence, the events that it is about, and then the files.
import { useMemo } from 'preact/hooks';
import { type ExportComparison } from '../../verify/saved/exports/compare.ts';
import { Facts, Note, saveAs } from '../console/components.tsx';
import { qualifyTitle, VERDICT_TONES } from '../console/format.ts';
import { describeComparison } from './comparison/describe.ts';
import { comparisonReport } from './comparison/report.ts';
import { EventList } from './event-list.tsx';

export function ComparisonResult({ comparison }: { readonly comparison: ExportComparison }) {
  const { status, title, paragraphs, sections, files, limits } = useMemo(
    () => describeComparison(comparison),
    [comparison],
  );
  function saveReport(): void {
    const oldest = comparison.files[0]?.content;
    const tenant = oldest?.kind === 'label' ? oldest.tenant?.name : undefined;
    saveAs('comparison.html', comparisonReport(comparison, Date.now()), tenant);
  }
  return (
    <>
      <Note tone={VERDICT_TONES[status]} title={qualifyTitle(status, title)}>
        {paragraphs.map((paragraph) => (
          <p key={paragraph}>{paragraph}</p>
        ))}
        <button type="button" onClick={saveReport}>
          Save the report
        </button>
      </Note>
      {sections.map((section, i) => (
        <section key={i}>
          <h2>{section.title}</h2>
          <p>{section.explanation}</p>
          <EventList events={section.events} total={section.count} />
        </section>
      ))}
      <h2>The files, oldest first</h2>
      {files.map(({ name, summary, problems, unconfirmedKey }, i) => (
        <div key={i} class="verifier-file">
          <bdi>{name}</bdi>
          <p class="quiet">{summary}</p>
          {problems.map((problem) => (
            <p key={problem}>{problem}</p>
          ))}
          {unconfirmedKey !== undefined && (
            <p>
              Unconfirmed key: <code>{unconfirmedKey}</code>
            </p>
          )}
        </div>
      ))}
      <details>
        <summary>Technical details</summary>
        <h3>Not checked</h3>
        {limits.map((limit) => (
          <p key={limit}>{limit}</p>
        ))}
        <h3>Files</h3>
        {files.map(({ name, facts }, i) => (
          <Facts key={i} facts={{ File: name, ...Object.fromEntries(facts) }} />
        ))}
      </details>
    </>
  );
}
