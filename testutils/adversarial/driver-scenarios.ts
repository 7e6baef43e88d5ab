// Scenarios for the Go and Python SDKs.
import { fieldOf } from '../../src/core/base/json.ts';
import { type Call } from './drivers.ts';
import { HOUR_MS, LABEL, NOW } from './logs.ts';
import { appended, eventsOf, headOf, labelledOf, membershipOf, type Scenario } from './scenario.ts';
import { isSame } from './is-same.ts';

const SINCE = NOW - HOUR_MS;
const QUERY = { labels: [[LABEL]], order: 'desc', since: null, to: null };

export function driverScenarios(call: Call): Scenario[] {
  const add = (count: number, labels: string[], sendPayloads: boolean): Omit<Scenario, 'profiles'> => ({
    operation: 'add',
    log: 'writable',
    run: (c) => call(c, 'add', { payloads: c.payloads.slice(0, count), labels, sendPayloads }),
    truth: appended(count, labels.length > 0),
  });

  const membership = (payload: string, at?: number): Omit<Scenario, 'profiles'> => ({
    operation: 'membership',
    run: (c) => call(c, 'membership', { payload, version: at ?? null }),
    truth(state) {
      const { exists, version } = membershipOf(state, payload, at);
      return { exists, version };
    },
  });

  const find = (args: object, select: typeof labelledOf): Omit<Scenario, 'profiles'> => ({
    operation: 'find',
    async run(c) {
      const count = fieldOf(await call(c, 'find', { ...QUERY, ...args }), 'count');
      return { events: c.streamed, count };
    },
    truth: (state) => ({ events: select(state), count: select(state).length }),
  });

  const read = (operation: string, from: number, to = from): Omit<Scenario, 'profiles'> => ({
    operation,
    run: (c) => call(c, operation, { from, to, version: from }).then(() => ({ events: c.streamed })),
    truth: (state) => ({ events: eventsOf(state, ({ version }) => version >= from && version <= to) }),
  });

  /**
   * A search may omit events, so its claim is what it has returned falsely, twice or out of range.
   */
  const search = (to: number): Omit<Scenario, 'profiles'> => ({
    operation: 'search',
    async run(c) {
      const found: unknown[] = [];
      await call({ ...c, streamed: found }, 'search', { query: '', to });
      const truths = c.log.states.flatMap((state) => eventsOf(state, ({ version }) => version <= to));
      const has = (events: unknown[], event: unknown) => events.some((one) => isSame(one, event));
      const forged = found.filter((event, i) => !has(truths, event) || has(found.slice(0, i), event));
      return found.length > 0 ? { forged } : undefined;
    },
    truth: () => ({ forged: [] }),
  });

  return [
    { ...search(5), profiles: ['key'] },
    // Statistics claim nothing, but no response may crash the client.
    { operation: 'stats', profiles: ['key'], run: (c) => call(c, 'stats', { query: '' }), truth: () => ({}) },
    { ...add(1, [], false), variant: 'digest', profiles: ['fresh'] },
    { ...add(3, [LABEL], true), variant: 'labelled payloads', profiles: ['pinned'] },
    { ...membership('theft'), variant: 'present', profiles: ['fresh'] },
    { ...membership('never logged'), variant: 'absent', profiles: ['key'] },
    { ...membership('theft', 4), variant: 'at a version', profiles: ['key'] },
    { ...find({}, labelledOf), profiles: ['fresh'] },
    {
      ...find({ since: SINCE }, (state) => labelledOf(state, SINCE)),
      variant: 'since a time',
      profiles: ['key'],
    },
    {
      ...find({ labels: [['unused', LABEL], [LABEL]], order: 'asc', to: 4 }, (state) =>
        eventsOf(state, ({ hasLabel, version }) => hasLabel && version <= 4),
      ),
      variant: 'ascending AND of ORs',
      profiles: ['key'],
    },
    { ...read('list', 2, 6), profiles: ['fresh'] },
    { ...read('event', 2), variant: 'present', profiles: ['key'] },
    { ...read('event', 3), variant: 'erased', profiles: ['key'] },
    { operation: 'snapshot', profiles: ['pinned', 'fresh'], run: (c) => call(c, 'snapshot'), truth: headOf },
  ];
}
