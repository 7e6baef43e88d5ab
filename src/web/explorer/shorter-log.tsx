// Shown when the log ends before a state that was verified earlier. A lagging node or a restored
// backup looks the same as a removal, so the page offers evidence, and accuses nobody.
import { createReadClient } from '../../client/client.ts';
import { saveAs } from '../shared/components.tsx';
import { type LogClients } from './open-clients.tsx';
import { useQuery } from '../shared/hooks.tsx';
import { type Exploration } from './exploration.tsx';
import { ComparisonExport } from './export/comparison-export.tsx';
import { t, tParts } from '../shared/texts/texts.ts';

/** The deadline ends the wait for cosignatures. The log's own signature is enough here. */
const TIMEOUT_MS = 3_000;

/** The remembered and the current checkpoint, one per line, named as in the output of a feed. */
async function readStates({ client, options }: Pick<LogClients, 'client' | 'options'>) {
  // A client without a stored head verifies the shorter state, and leaves the store unchanged.
  const fresh = createReadClient({ ...options, headStore: undefined, timeoutMs: TIMEOUT_MS });
  // An empty or unreachable log has no state to add.
  await fresh.snapshot().catch(() => undefined);
  const heads = { remembered: await client.head(), current: await fresh.head() };
  return Object.entries(heads).flatMap(([state, head]) =>
    head ? [`${JSON.stringify({ state, 'qed.checkpoint': head.checkpoint })}\n`] : [],
  );
}

export function ShorterLog({ log }: Pick<Exploration, 'log'>) {
  const { value: states = [] } = useQuery(() => readStates(log), [log]);
  return (
    <div class="panel rows nothing">
      <h2>{t('The log is shorter than it was before')}</h2>
      <p>
        {t(
          'The server may be lagging, or restored from a backup, or events may have been removed. This alone does not prove tampering. No events are shown.',
        )}
      </p>
      <ComparisonExport log={log} />
      <p>
        {tParts(
          'If you have no earlier export, save what the log has signed, and ask its operator. Once the log has grown again, {command} shows from that file whether its history was changed.',
          { command: <code>qed verify --compare</code> },
        )}
      </p>
      {states.length > 0 && (
        <button type="button" onClick={() => saveAs('signed-states.ndjson', states, log.client.tenant)}>
          {states.length > 1 ? t('Save both signed states') : t('Save the signed state')}
        </button>
      )}
    </div>
  );
}
