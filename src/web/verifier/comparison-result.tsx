// The result of comparing exports: one sentence, the events that it is about, and then the files.
import { useMemo, useState } from 'preact/hooks';
import { type ExportComparison } from '../../core/verify/saved/exports/compare.ts';
import { Facts, Note, saveAs } from '../shared/components.tsx';
import { formatCount, qualifyTitle, sentence, VERDICT_TONES } from '../shared/format.ts';
import { useCounter, useQuery } from '../shared/hooks.tsx';
import { describeComparison, type EventSection } from './comparison/describe.ts';
import { comparisonReport } from './comparison/report.ts';
import { EventPages } from './event-list.tsx';

export function ComparisonResult({ comparison }: { readonly comparison: ExportComparison }) {
  const { status, title, paragraphs, sections, files, limits } = useMemo(
    () => describeComparison(comparison),
    [comparison],
  );
  return (
    <>
      <Note tone={VERDICT_TONES[status]} title={qualifyTitle(status, title)}>
        {paragraphs.map((paragraph) => (
          <p key={paragraph}>{paragraph}</p>
        ))}
        <SaveReport comparison={comparison} />
      </Note>
      {sections.map((section) => (
        <Section key={section.kind} {...section} />
      ))}
      <h2>The files, in the order that you gave</h2>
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

function Section(section: EventSection) {
  const [isOpen, setOpen] = useState(section.events.length > 0);
  return (
    <section>
      <h2>{section.title}</h2>
      <p>{section.explanation}</p>
      {isOpen ? (
        <EventPages {...section} />
      ) : (
        <button type="button" onClick={() => setOpen(true)}>
          Show {formatCount(section.count, 'event')}
        </button>
      )}
    </section>
  );
}

function SaveReport({ comparison }: { readonly comparison: ExportComparison }) {
  const [clicks, click] = useCounter();
  async function save(): Promise<boolean> {
    if (clicks === 0) return false;
    // The browser can move a Blob to the disk, which it cannot do with a string.
    const parts: Blob[] = [];
    for await (const part of comparisonReport(comparison, Date.now())) parts.push(new Blob([part]));
    const first = comparison.files[0]?.content;
    saveAs('comparison.html', parts, first?.kind === 'label' ? first.tenant?.name : undefined);
    return true;
  }
  const { value: isSaved, error } = useQuery(save, [clicks], { retries: false });
  const isBusy = clicks > 0 && isSaved !== true && !error;
  return (
    <>
      <button type="button" aria-disabled={isBusy} onClick={isBusy ? undefined : click}>
        {isBusy ? 'Saving…' : 'Save the report'}
      </button>
      {error && (
        <p>
          The report was not saved. {sentence(error.message)} {error.hint}
        </p>
      )}
    </>
  );
}
