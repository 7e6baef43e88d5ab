// Evaluates a query on the events of any source.
import { Lru } from '../../base/lru.ts';
import { type Hash } from '../../crypto/hash.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { labelDigest } from '../../protocol/labels.ts';
import { listsPayload } from '../../protocol/proofs/list-proof.ts';
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { matcher } from '../evaluate.ts';
import { SearchedEvent } from '../event.ts';
import { rulesAt } from '../rule-history.ts';
import { type Unsearched } from '../wire.ts';
import { type Progress } from './progress.ts';
import { type Hit, type Owner, type PageUse, type Source, type SourcePage } from './source.ts';
import { CAUSE_BY_STATUS } from './unsearched.ts';

export interface HitPage extends Pick<SourcePage, 'proofs'> {
  /**
   * The matches. They are evaluated on demand, so that the progress never passes a match that the
   * caller has not received.
   */
  readonly hits: Iterable<Hit>;
  /** The events that may match but could not be searched. Grows as `hits` is read. */
  readonly unknown: readonly VerifiedEvent[];
}

const LABELS_CACHED_MAX = 1_024;

function causeOf({ status, kind }: VerifiedEvent): keyof Unsearched {
  if (status) return CAUSE_BY_STATUS[status];
  // Even an honest node lists only the digest of the tenant secret.
  return listsPayload(kind) ? 'withheld' : 'notStored';
}

export async function* evaluatePages(
  source: Source,
  progress: Progress,
  use: PageUse = 'read',
): AsyncGenerator<HitPage, void> {
  const matches = matcher(progress.request, (event) => progress.countTime(event));
  const open = createOpener(progress.session.primitives.hash);

  function* hitsOf(
    { events, steps = events, ownerOf }: SourcePage,
    unknown: VerifiedEvent[],
  ): Generator<Hit, void> {
    for (const event of steps) {
      if (progress.mustStop()) return;
      if ('isInScope' in event) {
        progress.exclude(event);
        continue;
      }
      const owner = ownerOf(event);
      if (owner) progress.countPayload(event);
      const searched = owner && open(event, owner);
      const result = searched ? matches(searched) : false;
      if (searched) progress.observer.observe({ event, searched, owner }, result === true);
      else if (event.kind !== KIND.client) progress.observer.pass(event);
      progress.advance(event.version);
      if (result === undefined) {
        progress.unsearched[causeOf(event)]++;
        progress.hasUnknownTenant ||= owner?.isUnknown === true;
        unknown.push(event);
      }
      if (!searched || result !== true) continue;
      progress.matches++;
      if (!event.payload) progress.unreadableMatches++;
      yield { event, searched, owner };
    }
  }

  if (progress.mustStop()) return;
  for await (const page of source.pages(use)) {
    const unknown: VerifiedEvent[] = [];
    yield { hits: hitsOf(page, unknown), unknown, proofs: page.proofs };
    progress.observer.report();
    if (progress.mustStop()) return;
  }
  progress.finish();
  progress.observer.report();
}

/**
 * Returns a function that prepares an event for evaluation. `at` is the version of the snapshot, if
 * the owners' rules can be from a later one.
 */
export function createOpener(hash: Hash, at = Infinity) {
  const digesters = new WeakMap<Owner, (label: string) => Uint8Array>();
  return (event: VerifiedEvent, owner: Owner): SearchedEvent => {
    const { tenant, history, isUnknown = false } = owner;
    let digestOf = digesters.get(owner);
    if (!digestOf && !isUnknown) {
      const digests = new Lru<string, Uint8Array>(LABELS_CACHED_MAX);
      digestOf = (label) => digests.peekOrLoad(label, () => labelDigest(hash, label, tenant));
      digesters.set(owner, digestOf);
    }
    const rules = rulesAt(history, event.version);
    const current = rulesAt(history, at + 1);
    return new SearchedEvent(event, { rules, current, digestOf });
  };
}
