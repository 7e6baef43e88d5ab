// A proof of erasure: erasure events and their inclusion. It has no header of an erased event and
// no tenant key, with which its recipient could test guesses of the erased values.
import { QedError } from '../../base/errors.ts';
import { fieldOf } from '../../base/json.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { type ListedEntry } from '../../protocol/proofs/listed-entry.ts';
import { list, malformed, nullable, readObject, readText } from '../../protocol/proofs/proof.ts';
import { countVersions, erasureEvent, type Erasure } from '../../protocol/system-events/erasure.ts';
import { passed } from '../checks.ts';
import { BY_INDEX } from '../index-reliance.ts';
import { type SavedContext, type SavedEvents, type SavedQuery } from '../saved/kind.ts';
import { includedPages } from './matches.ts';

const SELECTIONS = {
  scan: 'by a scan of every event',
  index: BY_INDEX,
  node: 'by a quick search, in which the node could omit a match',
};

export type SelectedBy = keyof typeof SELECTIONS;

const isSelectedBy = (value: unknown): value is SelectedBy =>
  typeof value === 'string' && Object.hasOwn(SELECTIONS, value);

/** What a file says about the search behind its erasures. None of it is verified. */
export interface ErasureCoverage {
  /** Set if the erasures of only these tenants were looked for. The default tenant is null. */
  readonly tenants?: readonly (string | null)[] | undefined;
  /** How the events to erase were selected. A file without this member may be of any kind. */
  readonly selectedBy?: SelectedBy | undefined;
}

export interface SavedErasure extends SavedEvents, ErasureCoverage {
  readonly kind: 'erasure';
  /** The total number of versions that the erasures name. */
  readonly versionCount: number;
}

/** How the events to erase were selected, in words. */
export function describeSelection({ selectedBy }: ErasureCoverage): string {
  return selectedBy ? `${SELECTIONS[selectedBy]}, according to the file` : 'the file does not say how';
}

const TENANTS_MAX = 1_000_000;
const readTenants = list(nullable(readText), TENANTS_MAX);

/** The tenants that a file covers, in words. */
export function describeTenants(tenants: NonNullable<SavedErasure['tenants']>): string {
  const names = tenants.map((name) => (name === null ? 'the default tenant' : JSON.stringify(name)));
  return `only ${names.join(', ')}, according to the file`;
}

export function erasureIn({ kind, payload }: ListedEntry): Erasure | undefined {
  return kind === KIND.erasure && payload ? erasureEvent.decode(payload) : undefined;
}

function readCoverage(json: unknown): ErasureCoverage {
  const present = (['tenants', 'selectedBy'] as const).filter((name) => fieldOf(json, name) !== undefined);
  const { tenants, selectedBy } = readObject(json, 'request', present);
  if (selectedBy !== undefined && !isSelectedBy(selectedBy))
    throw malformed('selectedBy', 'is not scan, index or node');
  return {
    ...(tenants !== undefined && { tenants: readTenants(tenants, 'tenants') }),
    ...(selectedBy && { selectedBy }),
  };
}

export function* savedErasure(json: unknown, context: SavedContext): SavedQuery<SavedErasure> {
  const covered = readCoverage(json);
  let versionCount = 0;
  yield* includedPages('asc', context, (event) => {
    const erasure = erasureIn(event);
    if (!erasure)
      throw new QedError('erasure-mismatch', `version ${event.version} is not proven to be an erasure`);
    if (event.tenant) throw malformed('an erasure', 'has a tenant key');
    versionCount += countVersions(erasure.ranges);
  });
  const tally = context.tally();
  if (tally.eventCount === 0) throw malformed('the file', 'has no erasure');
  return {
    content: { kind: 'erasure', versionCount, ...covered, ...tally },
    checks: [passed('inclusion', `the log contains the erasures of this file: ${tally.eventCount}`)],
  };
}
