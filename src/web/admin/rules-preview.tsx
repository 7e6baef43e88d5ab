// Shows what rules would make of recent events, or of a pasted one. It changes nothing.
import { useState } from 'preact/hooks';
import { tenantOrAll } from '../../client/read-scope.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { portableHash } from '../../core/crypto/hash.ts';
import { previewRules } from '../../server/administration/label-rules/preview.ts';
import { type LabelRule } from '../../core/protocol/label-rules/rule.ts';
import { hasDateRule } from '../../core/search/event.ts';
import { UndatedCounter } from '../../core/search/undated.ts';
import { ErrorNotice } from '../shared/components.tsx';
import { formatCount } from '../shared/format.ts';
import { useQuery } from '../shared/hooks.tsx';
import { useAdmin, type Admin } from './context.tsx';
import { Table, Untrusted, useLogged } from './page.tsx';

const RECENT_EVENTS = 100;
const EXAMPLE_CHARS = 80;

async function readRecent({ client, tenant }: Admin, signal: AbortSignal): Promise<readonly Uint8Array[]> {
  const payloads = [];
  const options = { ...tenantOrAll(tenant), limit: RECENT_EVENTS, notes: false, signal };
  for await (const { payload } of client.search('', options)) if (payload) payloads.push(payload);
  return payloads;
}

async function preview(rules: readonly LabelRule[], payloads: readonly Uint8Array[]) {
  const result = await previewRules(portableHash, rules, payloads);
  if (!hasDateRule(rules)) return result;
  const counter = new UndatedCounter(Date.now());
  for (const payload of payloads) counter.add(payload);
  const { count, pointer } = counter.result(rules);
  if (count === 0) return result;
  const remedy = pointer === undefined ? '' : `. To date them, add a date rule for ${pointer}`;
  const undated = `No time is found in ${formatCount(count, 'event')}, so searches would use the time of logging${remedy}`;
  return { ...result, warnings: [...result.warnings, undated] };
}

export function RulesPreview({ rules }: { readonly rules: readonly LabelRule[] }) {
  const admin = useAdmin();
  const recent = useLogged((signal) => readRecent(admin, signal));
  const [pasted, setPasted] = useState('');
  const { latest: result } = useQuery(
    () => preview(rules, pasted === '' ? (recent.value ?? []) : [encodeUtf8(pasted)]),
    [JSON.stringify(rules), recent.value, pasted],
  );
  const shown = result && result.records > 0 ? result : undefined;
  const exampleOf = (name: string) =>
    shown?.samples.flat().find((label) => label.startsWith(`${name}:`)) ?? '';
  const whenEmpty =
    recent.isLoading && !recent.error ? 'Reading recent events…' : 'There are no events to try the rules on.';
  return (
    <>
      <h3>Preview on {pasted === '' ? 'recent events' : 'your event'}</h3>
      {recent.error && <ErrorNotice error={recent.error} />}
      <Table
        label="Preview"
        rows={shown?.rules ?? []}
        whenEmpty={rules.length === 0 ? 'Without rules, no field is indexed.' : whenEmpty}
        columns={{
          Label: ({ name }) => name,
          Matches: ({ matched }) => `${matched} of ${shown?.records}`,
          Example: ({ name, matched }) =>
            matched > 0 && (
              <code>
                <Untrusted text={exampleOf(name).slice(0, EXAMPLE_CHARS)} />
              </code>
            ),
        }}
      />
      {shown && shown.warnings.length > 0 && (
        <ul class="note warn">
          {shown.warnings.map((text, i) => (
            <li key={i}>
              <Untrusted text={text} />
            </li>
          ))}
        </ul>
      )}
      <details>
        <summary>Try another event</summary>
        <textarea
          aria-label="An event as JSON"
          placeholder="Paste an event as JSON"
          rows={3}
          spellcheck={false}
          onInput={({ currentTarget }) => setPasted(currentTarget.value.trim())}
        />
      </details>
    </>
  );
}
