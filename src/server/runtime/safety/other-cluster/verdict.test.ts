import { judge, type ClusterDescription } from './verdict.ts';

const node = (name: string) => ({ nodeId: name, nodeKey: `key of ${name}` });
const began = (time: number, digest = `digest at ${time}`) => ({ firstEntry: { time, digest } });

function lone(name: string, more: Partial<ClusterDescription> = {}): ClusterDescription {
  return {
    origin: 'log',
    engine: 'embedded',
    self: node(name),
    members: [node(name)],
    hasQuorum: true,
    hasJoinAddresses: true,
    hasClientEvents: true,
    firstEntry: { time: 5, digest: `digest of ${name}` },
    ...more,
  };
}

const among = (...names: string[]) => ({ members: names.map(node) });
const EMPTY = { hasClientEvents: false, firstEntry: 'none' } as const;
const SETTINGS_ONLY = { hasClientEvents: false };

it.each<[string, Partial<ClusterDescription>, Partial<ClusterDescription>, string]>([
  ['an older log to a cluster of several', began(1), { ...among('a', 'c'), ...EMPTY }, 'several-members'],
  ['an older log without client events', { ...began(1), ...SETTINGS_ONLY }, began(2), 'no-client-events'],
  ['an empty log', EMPTY, began(2), 'no-client-events'],
  ['the younger of two logs with client events', began(2), began(1), 'younger'],
  [
    'the younger of two without',
    { ...began(2), ...SETTINGS_ONLY },
    { ...began(1), ...SETTINGS_ONLY },
    'younger',
  ],
  ['an empty log to one with settings', EMPTY, SETTINGS_ONLY, 'younger'],
  ['the only node that asks, if both logs are empty', EMPTY, { ...EMPTY, hasJoinAddresses: false }, 'tie'],
])('yields %s', (_name, ofStray, ofReal, reason) => {
  // Both orders of the keys, because those break a tie.
  for (const name of ['0', 'z']) {
    const [stray, real] = [lone(name, ofStray), lone('a', ofReal)];
    expect(judge(stray, real)).toEqual({ kind: 'yield', reason });
    expect(judge(real, stray)).toEqual({ kind: 'stay' });
  }
});

it('ignores a cluster that lists the key of the node, but not one that lists only its ID', () => {
  const own = lone('a', EMPTY);
  expect(judge(own, own)).toEqual({ kind: 'ignore' });
  expect(judge(own, lone('b', among('a', 'b')))).toEqual({ kind: 'ignore' });
  expect(judge(lone('b', among('a', 'b')), own)).toEqual({ kind: 'ignore' });
  const members = [node('b'), { nodeId: 'a', nodeKey: 'lost key' }];
  expect(judge(own, lone('b', { members })).kind).toBe('yield');
});

it('believes members without a quorum only if their log has begun differently', () => {
  const verdictOn = (own: Partial<ClusterDescription>, other: Partial<ClusterDescription>) =>
    judge(lone('a', own), lone('b', { ...among('b', 'c'), hasQuorum: false, ...other })).kind;
  expect(verdictOn(began(1), began(1))).toBe('ignore');
  expect(verdictOn(began(1), EMPTY)).toBe('ignore');
  expect(verdictOn(EMPTY, EMPTY)).toBe('ignore');
  expect(verdictOn(began(1), { firstEntry: 'unreadable' })).toBe('ignore');
  expect(verdictOn({ firstEntry: 'unreadable' }, began(1))).toBe('ignore');
  expect(verdictOn(began(1), began(2))).toBe('yield');
  expect(verdictOn(EMPTY, began(2))).toBe('yield');
  expect(verdictOn(began(1), { ...began(1), hasQuorum: true })).toBe('yield');
});

it('leaves the choice to the operator if the ages cannot tell the logs apart', () => {
  expect(judge(lone('b', began(1)), lone('a', began(1))).kind).toBe('undecided');
  expect(judge(lone('b', began(9)), lone('a', { firstEntry: 'unreadable' })).kind).toBe('undecided');
});

it('never lets both of two lone nodes yield, and never lets both stay silently', () => {
  const logs: Partial<ClusterDescription>[] = [EMPTY];
  for (const hasClientEvents of [false, true])
    for (const first of [began(1), began(1, 'other'), began(2), { firstEntry: 'unreadable' } as const])
      logs.push({ hasClientEvents, ...first });
  const all = (name: string) =>
    logs.flatMap((log) => [false, true].map((hasJoinAddresses) => lone(name, { ...log, hasJoinAddresses })));
  const outcomes = new Set(
    all('a').flatMap((a) => all('b').map((b) => [judge(a, b).kind, judge(b, a).kind].sort().join())),
  );
  expect([...outcomes].sort()).toEqual(['stay,yield', 'undecided,undecided']);
});
