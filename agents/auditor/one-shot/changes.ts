// Lists the administrative changes of a log. The audit state keeps only their versions, so every
// audit verifies what it lists against its own checkpoint.
import { bundleEnd, bundleStart } from '../../../src/server/archive/chunks.ts';
import { eventsIn, type PrivateSource } from '../../../src/server/archive/private-source.ts';
import { changeTypeOf, createDescriber, type Change, type ChangeType } from './describe-change.ts';
import { count } from './format.ts';

/** The limit is per type, so that a flood of new keys cannot hide an erasure. */
export const CHANGES_PER_TYPE_MAX = 50_000;

export interface ChangeIndex {
  readonly versions: Partial<Record<ChangeType, number[]>>;
  omitted: number;
}

export interface Changes {
  readonly events: readonly Change[];
  /** The number of system events beyond the limit. */
  readonly omitted: number;
}

export function indexChange(index: ChangeIndex, kind: number, version: number): void {
  const type = changeTypeOf(kind);
  if (type === undefined) return;
  const versions = (index.versions[type] ??= []);
  if (versions.length < CHANGES_PER_TYPE_MAX) versions.push(version);
  else index.omitted += 1;
}

export async function readChanges(source: PrivateSource, index: ChangeIndex): Promise<Changes> {
  const versions = Object.values(index.versions)
    .flat()
    .toSorted((a, b) => a - b);
  const describe = createDescriber();
  const events: Change[] = [];
  const listed = new Set(versions);
  for (const start of new Set(versions.map(bundleStart))) {
    for (const event of await eventsIn(source, start, bundleEnd(start))) {
      const change = listed.has(event.version) && describe(event);
      if (change) events.push(change);
    }
  }
  return { events, omitted: index.omitted };
}

export const TOPICS: Readonly<Record<Change['topic'], string>> = {
  erasure: 'Erasures',
  loss: 'Recoveries and declared losses',
  retention: 'Legal hold and retention changes',
  rules: 'Indexing rule changes',
  credential: 'Credential changes',
};

/** Undefined if the list is complete. */
export function changesWarning(changes: Changes | null): string | undefined {
  if (!changes)
    return 'Erasures, holds, losses and other changes are not listed, because this audit could not read and verify the system events. There may be some.';
  if (changes.omitted === 0) return undefined;
  return `The list is incomplete: it omits ${count(changes.omitted, 'later system event')}. To see all, run qed search --system.`;
}

export function summarizeChanges(changes: Changes): readonly string[] {
  const lines = Object.entries(TOPICS).flatMap(([topic, title]) => {
    const events = changes.events.filter((event) => event.topic === topic);
    // A loss qualifies the verdict, so a count is not enough.
    if (topic === 'loss') return events.map(({ description }) => description);
    return events.length > 0 ? [`${title}: ${events.length}.`] : [];
  });
  if (lines.length > 0) lines.push('For details, use --report or --json.');
  const warning = changesWarning(changes);
  return warning === undefined ? lines : [...lines, warning];
}
