// Shows what an erasure would remove, and what it would leave.
import { type ComponentChildren } from 'preact';
import { cellOf } from '../../client/display/columns.ts';
import { type ErasurePreview } from '../../client/erasure/api.ts';
import { describeListedActors } from '../../client/erasure/listed-actors.ts';
import { type NearMisses } from '../../client/erasure/near-misses.ts';
import { describeMentions, type TenantMentions } from '../../client/erasure/tenant-mentions.ts';
import { type ValueCounts } from '../../client/search/api.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { Facts, Note } from '../shared/components.tsx';
import { Content } from '../shared/content.tsx';
import { formatCount, formatNumber } from '../shared/format.ts';
import { Time, Untrusted } from './page.tsx';

const VALUES_MAX = 20;
const LINE_CHARS = 120;
const SAMPLE_CHARS = 4_000;

const events = (count: number): string => formatCount(count, 'event');

function listCounts({ values, overflow }: ValueCounts): string {
  const others = values.slice(VALUES_MAX).reduce((sum, { count }) => sum + count, overflow);
  return [...values.slice(0, VALUES_MAX), ...(others > 0 ? [{ value: 'others', count: others }] : [])]
    .map(({ value, count }) => `${value.slice(0, LINE_CHARS)} (${formatNumber(count)})`)
    .join(', ');
}

function MentionsNote({ mentions }: { readonly mentions: TenantMentions }) {
  const { title, details } = describeMentions(mentions);
  if (details.length === 0) return <p>{title}.</p>;
  return (
    <Note tone="warn" title={title}>
      <ul>
        {details.map((line) => (
          <li key={line}>{line}</li>
        ))}
      </ul>
    </Note>
  );
}

export function Preview({
  preview,
  onErase,
}: {
  readonly preview: ErasurePreview;
  readonly onErase: () => void;
}) {
  const { erasable, versions, actors, blocked, samples, indexedFields, guessable, matches, status } = preview;
  const isQuick = status.strategy === 'node';
  const tenants = Array.from(versions, ([value = 'the default tenant', { length }]) => ({
    value,
    count: length,
  }));
  return (
    <section class="panel" aria-label="Preview">
      <div role="status">
        <h2>{erasable === 0 ? 'Nothing to erase' : `${events(erasable)} would be erased`}</h2>
      </div>
      {isQuick && (
        <Note tone="warn" title="This list is the node's word">
          <p>Each event is authentic and matches the query, but a quick search can miss others.</p>
          <Caveats preview={preview} />
        </Note>
      )}
      {!isQuick && status.verdict.reliesOnIndex === 'completeness' && (
        <p>
          The list is complete by the index. To scan the log instead, run <code>qed erase --no-quick</code>.
        </p>
      )}
      {erasable === 0 && blocked.size === 0 && (
        <p>
          {matches > 0
            ? 'The content of the matching events is already gone.'
            : `${isQuick ? 'The node reports no match' : 'No event matches'}. An erasure matches only whole identifiers and values.`}
        </p>
      )}
      {erasable > 0 && (
        <>
          <Facts
            facts={{
              Tenants: listCounts({ values: tenants, overflow: 0 }),
              Actors:
                actors.values.length > 0 &&
                listCounts({ ...actors, overflow: actors.overflow + actors.missing }),
              'Still searchable':
                indexedFields.size > 0 && `Exact values of ${[...indexedFields].sort().join(', ')}`,
              'Still shown': describeListedActors(indexedFields),
            }}
          />
          <h3>{samples.length < erasable ? `The first ${samples.length}` : 'Events'}</h3>
          <Samples samples={samples} />
        </>
      )}
      {actors.values.length > 1 && (
        <Note tone="warn" title="These events have several actors">
          <p>Events are erased whole, so this also removes what the others did.</p>
        </Note>
      )}
      {Array.from(blocked, ([cause, count]) => (
        <Note key={cause} tone="warn" title={`${events(count)} cannot be erased: ${cause}`} />
      ))}
      {guessable > 0 && (
        <Note tone="warn" title={`${events(guessable)} could be guessed afterwards`}>
          <p>Without a tenant or a salt, whoever guesses the exact content of an event can confirm it.</p>
        </Note>
      )}
      {preview.tenantMentions && <MentionsNote mentions={preview.tenantMentions} />}
      <NearMissNotes nearMisses={preview.nearMisses} />
      {erasable > 0 && (
        <button type="button" class="primary danger" onClick={onErase}>
          Erase {events(erasable)}…
        </button>
      )}
    </section>
  );
}

/** The events that the preview's search could not decide, such as expired ones. */
export function Caveats({ preview }: { readonly preview: ErasurePreview }) {
  return preview.status.caveats.map((caveat) => <p key={caveat}>{caveat}.</p>);
}

/** A standard event is summarized as who did what to what. */
function Samples({ samples }: { readonly samples: readonly Match[] }) {
  return samples.map((match) => {
    const [actor, action, targets] = ['actor.name', 'action', 'targets.name'].map((name) =>
      cellOf(match, name).join(', '),
    );
    const line = [actor, action, targets].filter(Boolean).join(' · ').slice(0, LINE_CHARS);
    return (
      <details key={match.version} class="sample">
        <summary>
          <Time time={match.eventTime} />{' '}
          {actor && action ? <Untrusted text={line} /> : <Content event={match} chars={LINE_CHARS} />}
        </summary>
        <pre>
          <Content event={match} chars={SAMPLE_CHARS} />
        </pre>
      </details>
    );
  });
}

/** Events that nearly match may be the same person's. */
export function NearMissNotes({
  nearMisses: { spared, byText, elsewhere, identifiers, notes },
}: {
  readonly nearMisses: NearMisses;
}) {
  const note = (title: string, samples: readonly Match[], advice: ComponentChildren, query?: string) => (
    <Note key={title} tone="warn" title={title}>
      <Samples samples={samples} />
      <p>
        {advice}{' '}
        {query !== undefined && (
          <code>
            <Untrusted text={query} />
          </code>
        )}
      </p>
    </Note>
  );
  return (
    <>
      {spared.count > 0 &&
        note(
          `Not included: ${events(spared.count)} in which only a part of a value matches`,
          spared.samples,
          'To erase them too, add their whole values to the query, or use',
          '*word*',
        )}
      {byText.map(({ kind, isSelected, count, samples, query }) =>
        note(
          `${isSelected ? 'Included' : 'Not included'}: ${events(count)} with a term of the query ${kind === 'literal' ? 'as text, not as a field' : 'only in a message'}`,
          samples,
          `To ${isSelected ? 'keep' : 'erase'} them, use`,
          query,
        ),
      )}
      {elsewhere &&
        elsewhere.count > 0 &&
        note(
          `Not included: ${events(elsewhere.count)} with the same value in another field or spelling`,
          elsewhere.samples,
          'To erase them too, use',
          elsewhere.query,
        )}
      {elsewhere?.isComplete === false &&
        note(
          'Other events may contain these values',
          [],
          'To check, search for the values without field names.',
        )}
      {identifiers.values.length > 0 &&
        note(
          'Not included: longer identifiers that contain a word of the query',
          [],
          <Untrusted text={listCounts(identifiers)} />,
        )}
      {!identifiers.isComplete &&
        note(
          `${identifiers.values.length > 0 ? 'Other longer' : 'Longer'} identifiers may contain a word of the query`,
          [],
          'This search could not list them all. To see them, preview',
          '*word*',
        )}
      {notes.length > 0 && (
        <Note tone="warn" title="Check what the query means">
          {notes.map(({ message, query = '' }) => (
            <p key={query}>
              <Untrusted text={`Note: ${message}:`} />{' '}
              <code>
                <Untrusted text={query} />
              </code>
            </p>
          ))}
        </Note>
      )}
    </>
  );
}
