// Shows how to send the first event.
import { useState } from 'preact/hooks';
import { Tabs } from '../shared/components.tsx';
import { BASE } from '../shared/this-node.tsx';
import { Copyable } from './copyable.tsx';

const WAYS = ['curl', 'Command line', 'TypeScript'] as const;
type Way = (typeof WAYS)[number];

const EVENT = '{"action":"user.signed_in","actor":{"id":"usr_81"}}';

const shellWord = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`;

function examples(endpoint: string, vkey: string): Record<Way, string> {
  return {
    // curl omits a header whose value is empty.
    curl: `curl ${shellWord(`${endpoint}/audit-events`)} \\
  -H "Api-Key: $QED_API_KEY" \\
  -H 'Content-Type: application/json' \\
  -d '${EVENT}'`,
    'Command line': `qed add '${EVENT}' \\
  --endpoint ${shellWord(endpoint)} \\
  --trust ${shellWord(vkey)}`,
    TypeScript: `import { env } from "node:process";
import { createClient } from "qed-client";

const log = createClient({
  endpoints: [${JSON.stringify(endpoint)}],
  trust: ${JSON.stringify(vkey)},
  apiKey: env.QED_API_KEY,
});
await log.record({ action: "user.signed_in", actor: { id: "usr_81" } });`,
  };
}

export function EmptyLog({ vkey }: { readonly vkey: string }) {
  const [way, setWay] = useState<Way>('curl');
  return (
    <section class="card">
      <h2>Send your first event</h2>
      <p>This log is empty. Run one of these, and the event will appear here.</p>
      <Tabs label="How to send it" names={WAYS} chosen={way} onChange={setWay} />
      <Copyable key={way} text={examples(BASE.slice(0, -1), vkey)[way]} action="Copy" />
      <p class="quiet">
        If the log has an API key, set <code>QED_API_KEY</code> first. To load existing logs, run{' '}
        <code>qed import FILE</code>. For sample data, run <code>qed demo</code>.
      </p>
    </section>
  );
}
