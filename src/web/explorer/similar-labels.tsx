// Labels match exactly, so an empty result often comes from a misspelled or partial label.
import { type Client } from '../../client/client.ts';
import { type Clauses } from '../../verify/queries/label-run.ts';
import { useQuery } from '../console/hooks.tsx';
import { revealControls } from './detail/payload-tokens.ts';
import { addLabel, removeLabel, type ExplorerQuery } from './query.ts';

const WORDS_MAX = 4;
const LABELS_PER_WORD = 4;

interface Props {
  readonly client: Client;
  readonly query: ExplorerQuery;
  readonly onChange: (clauses: Clauses) => void;
}

/** Offers replacements for the label that was added last. */
export function SimilarLabels({ client, query: { clauses, tenant }, onChange }: Props) {
  const last = clauses.at(-1)?.at(-1) ?? '';
  const { value: labels = [] } = useQuery(async () => {
    const words = last.split(/\s+/, WORDS_MAX);
    const options = { tenant, limit: LABELS_PER_WORD };
    const found = (await Promise.all(words.map((word) => client.suggestLabels(word, options)))).flat();
    return [...new Set(found)].filter((label) => !clauses.flat().includes(label));
  }, [client, clauses, tenant]);
  if (labels.length === 0) return null;
  return (
    <div class="similar" role="group" aria-label="Similar labels">
      <p>Similar labels:</p>
      {labels.map((label) => (
        <button
          key={label}
          type="button"
          onClick={() => onChange(addLabel(removeLabel(clauses, last), label))}
        >
          <bdi>{revealControls(label)}</bdi>
        </button>
      ))}
    </div>
  );
}
