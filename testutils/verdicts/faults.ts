// The single lie of a log that holds its signing key. An honest log has a victim too: an event that
// a reader could miss without any attack.
import { type Random } from '../fixtures/random.ts';
import {
  ACTIONS,
  drawHistory,
  dutyFor,
  entriesOf,
  eventsOf,
  hasRule,
  INVOICES,
  labelsOf,
  PEOPLE,
  type Entry,
  type History,
} from './history.ts';

export interface Fault {
  /** The entry whose readers the fault deceives. Reads are aimed at it. */
  readonly victim: Entry;
  /** The entry that the index skips: in the chain of its label with this number, or in all. */
  readonly unlinked?: { readonly entry: Entry; readonly label?: number };
  /** The victim's labels are derived from this event instead. */
  readonly decoy?: Entry<'event'>;
  /** True if the log does not serve the victim's payload. */
  readonly withholds?: true;
}

const readable = (history: History) =>
  eventsOf(history).filter((event) => dutyFor(history, event) !== 'released');
const held = (history: History) => eventsOf(history).filter((event) => dutyFor(history, event) === 'held');
const without = (history: History, entry: Entry): History => ({
  ...history,
  entries: history.entries.filter((other) => other !== entry),
});
const next = (values: readonly string[], value: string) =>
  values[(values.indexOf(value) + 1) % values.length]!;

function decoyOf(event: Entry<'event'>): Entry<'event'> {
  const { action, actor, approver, targets, time } = event;
  return {
    ...event,
    form: 'json',
    action: next(ACTIONS, action),
    actor: next(PEOPLE, actor),
    approver: next(PEOPLE, approver),
    targets: [next(INVOICES, targets[0]!)],
    occurredAt: time,
    settledAt: time,
  };
}

const differ = (a: readonly string[], b: readonly string[]) => a.join() !== b.join();

/** Why an honest log does not label an event with its targets, if it does not. */
function gapAt(history: History, event: Entry<'event'>): string | undefined {
  if (!hasRule(history, event.tenant, 'targets.id', event.version)) return 'no rule';
  return labelsOf(history, event).find((label) => label.startsWith('qed:'));
}

/** The events with this gap in tenants that have no other, whose caveat could stand in for it. */
function withOnlyGap(history: History, gap: string | undefined): Fault[] {
  const gaps = new Map(eventsOf(history).map((event) => [event, gapAt(history, event)]));
  const hasOther = ({ tenant }: Entry) =>
    [...gaps].some(([event, its]) => event.tenant === tenant && its && its !== gap);
  return readable(history)
    .filter(
      (event) =>
        gaps.get(event) === gap && !hasOther(event) && hasRule(history, event.tenant, 'targets.id', Infinity),
    )
    .map((victim) => ({ victim }));
}

/** For each kind of fault, all the ways to commit it in a history. */
const FAULTS = {
  'none, and every target has its label': (history) => withOnlyGap(history, undefined),
  'none, but an event has too many targets': (history) => withOnlyGap(history, 'qed:unindexed:targets.id'),
  'none, but an event cannot be parsed': (history) => withOnlyGap(history, 'qed:unparsed'),
  'none, but an event has no rule for its targets': (history) => withOnlyGap(history, 'no rule'),
  'an event is in no chain': (history) =>
    eventsOf(history).map((victim) => ({ victim, unlinked: { entry: victim } })),
  'an event is missing from the chain of one label': (history) =>
    eventsOf(history).flatMap((victim) =>
      labelsOf(history, victim).map((_, label) => ({ victim, unlinked: { entry: victim, label } })),
    ),
  // Once a payload is gone, not even an audit can check its labels. The security model says so.
  'an event has the wrong labels': (history) =>
    readable(history)
      .map((victim) => ({ victim, decoy: decoyOf(victim) }))
      .filter(({ victim, decoy }) => differ(labelsOf(history, victim), labelsOf(history, decoy))),
  'label rules are not in the index': (history) =>
    entriesOf(history, 'rules').flatMap((entry) =>
      readable(history)
        .filter((event) => differ(labelsOf(history, event), labelsOf(without(history, entry), event)))
        .map((victim) => ({ victim, unlinked: { entry } })),
    ),
  'a hold is not in the index, and a held payload is deleted': (history) =>
    entriesOf(history, 'retention').flatMap((entry) =>
      held(history)
        .filter((event) => entry.hold && dutyFor(without(history, entry), event) === 'released')
        .map((victim) => ({ victim, unlinked: { entry }, withholds: true })),
    ),
  'an erasure is not in the index': (history) =>
    entriesOf(history, 'erasure').map((victim) => ({ victim, unlinked: { entry: victim } })),
  'a payload is withheld': (history) =>
    eventsOf(history)
      .filter((event) => dutyFor(history, event) === 'owed')
      .map((victim) => ({ victim, withholds: true })),
  'a held payload is deleted': (history) => held(history).map((victim) => ({ victim, withholds: true })),
} satisfies Record<string, (history: History) => Fault[]>;

export type FaultKind = keyof typeof FAULTS;
export const FAULT_KINDS = Object.keys(FAULTS) as FaultKind[];

/** Draws histories until one offers this kind of fault. */
export function drawFaultyHistory(random: Random, kind: FaultKind): { history: History; fault: Fault } {
  for (;;) {
    const history = drawHistory(random);
    const faults: Fault[] = FAULTS[kind](history);
    if (faults.length > 0) return { history, fault: random.pick(faults) };
  }
}

export const isHonest = ({ unlinked, decoy, withholds }: Fault): boolean => !unlinked && !decoy && !withholds;
