// No verdict claims too much. Each seed builds a log that is honest or commits one fault, and reads
// it in every way with every kind of credential. `-t 'seed 12,'` repeats one seed.
import { QedError } from '../../src/client/index.ts';
import { SHORTCUT } from '../../src/core/search/verify/chain-source.ts';
import { seededRandom } from '../fixtures/random.ts';
import { seedList } from '../fixtures/seeds.ts';
import { ask, type Answer } from './ask.ts';
import { drawFaultyHistory, FAULT_KINDS, type FaultKind } from './faults.ts';
import { withFaultyLog, type FaultyLog } from './faulty-log.ts';
import { judge, OUTCOMES, TRUTHS, type Outcome } from './judge.ts';
import { CREDENTIALS, drawQuestions, formatQuery, METHODS, type Question } from './questions.ts';

const SEEDS = seedList(2 * FAULT_KINDS.length).map(
  (seed) => [seed, FAULT_KINDS[seed % FAULT_KINDS.length]!] as const,
);

interface Reached extends Pick<Question, 'credential' | 'method'> {
  readonly kind: FaultKind;
  readonly outcome: Outcome;
  readonly isShortcut: boolean;
}

const reached: Reached[] = [];

function describeCase({ fault }: FaultyLog, question: Question, answer: Answer | QedError): string {
  return JSON.stringify({
    question: { ...question, query: formatQuery(question.query) },
    victim: fault.victim.version,
    unlinked: fault.unlinked?.entry.version,
    answer:
      answer instanceof QedError
        ? answer.message
        : [answer.source, answer.verdict.status, answer.search?.headline, answer.verdict.notChecked],
  });
}

const mayTakeShortcut = ({ credential, tenant, method }: Question): boolean =>
  credential === 'unbound key' &&
  tenant !== undefined &&
  ['search', 'count', 'saved search'].includes(method);

/** Asks as if the log were so large that the tenant's chain replaces every scan. */
async function askWithShortcut(log: FaultyLog, question: Question): ReturnType<typeof ask> {
  const limits = { ...SHORTCUT };
  Object.assign(SHORTCUT, { versionsMin: 0, versionsPerEventMin: 0 });
  try {
    return await ask(log, question);
  } finally {
    Object.assign(SHORTCUT, limits);
  }
}

it.each(SEEDS)('seed %i, fault: %s', async (seed, kind) => {
  const random = seededRandom(seed);
  const { history, fault } = drawFaultyHistory(random, kind);
  const findings: string[] = [];
  await withFaultyLog(history, fault, async (log) => {
    for (const question of drawQuestions(random, log)) {
      const { credential, method } = question;
      for (const allowsShortcut of mayTakeShortcut(question) ? [false, true] : [false]) {
        for (const answer of [await (allowsShortcut ? askWithShortcut : ask)(log, question)].flat()) {
          const { outcomes, violations } = judge(log, answer, allowsShortcut);
          const isShortcut = 'search' in answer && answer.search.summary.includes('--no-quick');
          reached.push(...outcomes.map((outcome) => ({ kind, credential, method, outcome, isShortcut })));
          if (violations.length > 0)
            findings.push(`${violations.join('; ')}: ${describeCase(log, question, answer)}`);
        }
      }
    }
  });
  expect(findings).toEqual([]);
});

describe('the seeds reach', () => {
  const outcomesOf = (filter: Partial<Reached>) =>
    reached
      .filter((one) => Object.entries(filter).every(([name, value]) => one[name as keyof Reached] === value))
      .map(({ outcome }) => outcome);
  const isTruth = (outcome: Outcome) => TRUTHS.some((truth) => truth === outcome);

  it('every outcome', () => {
    expect([...new Set(outcomesOf({}))].sort()).toEqual([...OUTCOMES].sort());
  });

  it.each([...CREDENTIALS.map((credential) => ({ credential })), ...METHODS.map((method) => ({ method }))])(
    'both true answers and others with %j',
    (filter) => {
      expect(new Set(outcomesOf(filter).map(isTruth)).size).toBe(2);
    },
  );

  const EFFECTS: Record<FaultKind, readonly Outcome[]> = {
    'none, and every target has its label': ['complete'],
    'none, but an event has too many targets': ['the history is not complete'],
    'none, but an event cannot be parsed': ['the history is not complete'],
    'none, but an event has no rule for its targets': ['the history is not complete'],
    'an event is in no chain': ['relies on the index'],
    'an event is missing from the chain of one label': ['relies on the index'],
    'an event has the wrong labels': ['relies on the index', 'failed'],
    'label rules are not in the index': ['failed'],
    'a hold is not in the index, and a held payload is deleted': ['relies on the index', 'failed'],
    'an erasure is not in the index': ['relies on the index'],
    'a payload is withheld': ['a payload is withheld', 'refused'],
    'a held payload is deleted': ['a payload is withheld', 'holds are not checked'],
  };

  it.each(FAULT_KINDS)('the effects of the fault: %s', (kind) => {
    expect(outcomesOf({ kind })).toEqual(expect.arrayContaining([...EFFECTS[kind]]));
  });

  it("a tenant's chain in place of every scan, also one that omits an event", () => {
    const outcomes = outcomesOf({ isShortcut: true, method: 'search' });
    expect(outcomes).toEqual(expect.arrayContaining(['complete by the index', 'relies on the index']));
  });

  it('a complete history of an object', () => {
    const kind = 'none, and every target has its label';
    expect(outcomesOf({ kind, credential: 'label token' })).toContain('complete by the index');
  });
});
