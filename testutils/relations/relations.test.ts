// The specification's table of relations, run through every caller of `relate`.
import * as callers from './callers.ts';
import { KEPT_SIZES, SITUATIONS, type Situation } from './cases.ts';

type Caller = keyof typeof callers;

const VERDICTS: Readonly<Record<Situation, string>> = {
  honest: 'verified',
  shorter: 'incomplete head-rollback',
  rewritten: 'evidence',
  'invalid proof': 'incomplete consistency-mismatch',
  recovered: 'verified',
  'recovered, with loss': 'incomplete history-lost',
  'recovered, and rewritten': 'failed consistency-mismatch',
  revoked: 'verified',
  'revoked, forged before the cut': 'incomplete key-revoked',
  'revoked, forged after the cut': 'incomplete history-lost',
};

/** Where a caller differs from the table. Null marks a situation that it cannot meet. */
type Exceptions = Partial<Record<Situation, string | null>>;

const situations = Object.keys(VERDICTS) as Situation[];
const HAS_THE_TREE: Exceptions = { 'invalid proof': null };
const HAS_ONE_KEY: Exceptions = Object.fromEntries(
  situations.filter((name) => /^(recovered|revoked)/.test(name)).map((name) => [name, null]),
);
/** A replica is unsigned. The checkpoint saved beside it gives the evidence and the loss. */
const HAS_A_REPLICA: Exceptions = {
  ...HAS_THE_TREE,
  shorter: 'incomplete version-unknown',
  rewritten: 'failed consistency-mismatch',
};
const whenCut = (answer: string | null): Exceptions => ({
  'recovered, with loss': answer,
  'revoked, forged after the cut': answer,
});

const IS_LIVE: Exceptions = {
  ...whenCut('failed history-lost'),
  shorter: 'failed head-rollback',
  'invalid proof': 'failed consistency-mismatch',
};

const EXCEPTIONS: Readonly<Record<Caller, Exceptions>> = {
  verifyCompare: {},
  verifyCompareStoredHead: { ...whenCut('not checked'), 'revoked, forged before the cut': 'not checked' },
  auditCompare: HAS_THE_TREE,
  // The loss is reported later, when the stored head is replaced.
  auditStoredHead: { ...HAS_THE_TREE, ...whenCut('not checked') },
  auditLockedCheckpoints: {
    ...HAS_THE_TREE,
    ...whenCut('not checked'),
    'revoked, forged before the cut': 'not checked',
  },
  verifyOffline: {
    ...HAS_THE_TREE,
    ...whenCut('not checked'),
    shorter: 'not checked',
    rewritten: 'failed consistency-mismatch',
    'revoked, forged before the cut': 'not checked',
  },
  client: IS_LIVE,
  feed: IS_LIVE,
  // A viewer link has no trust file that could explain a difference.
  viewerKeyChange: Object.fromEntries(
    situations.filter((name) => VERDICTS[name] !== 'verified').map((name) => [name, 'warns']),
  ),
  archiveCopy: {
    ...HAS_THE_TREE,
    ...whenCut('incomplete result-incomplete'),
    shorter: 'failed head-rollback',
    rewritten: 'failed consistency-mismatch',
  },
  auditorPass: { ...HAS_A_REPLICA, ...whenCut(null) },
  auditorRestart: { ...HAS_A_REPLICA, ...whenCut('verified') },
  auditorLoop: { ...HAS_THE_TREE, ...HAS_ONE_KEY, shorter: 'pending' },
  agentTracker: {
    ...whenCut('alert history-lost, continues'),
    shorter: 'pending',
    'invalid proof': 'alert consistency-mismatch',
    'recovered, and rewritten': 'alert consistency-mismatch',
    'revoked, forged before the cut': 'alert key-revoked, continues',
  },
  witnessCosigned: { ...HAS_ONE_KEY, shorter: 'pending', 'invalid proof': 'pending' },
  witnessRequest: {
    ...HAS_ONE_KEY,
    shorter: 'status 400',
    rewritten: 'status 422',
    'invalid proof': 'status 422',
  },
  nodeGuard: { ...HAS_THE_TREE, ...HAS_ONE_KEY, shorter: 'stops', rewritten: 'stops' },
};

describe.each(Object.keys(EXCEPTIONS) as Caller[])('%s', (name) => {
  const answers = { ...VERDICTS, ...EXCEPTIONS[name] };
  // These callers restart from their state on disk.
  const sizes = name === 'auditorRestart' || name === 'feed' ? [4] : KEPT_SIZES;

  it.each(situations.filter((situation) => answers[situation] !== null))('%s', async (situation) => {
    const wrong: string[] = [];
    for (const one of sizes.flatMap(SITUATIONS[situation])) {
      const answer = await callers[name](one);
      if (answer !== answers[situation]) wrong.push(`${one.kept.size} to ${one.shown.size}: ${answer}`);
    }
    expect(wrong).toEqual([]);
  });
});
