// Attacks with requests that are cheap on a new log, after the attacker has logged the state that
// makes them expensive. They run on a cluster of their own, which has an archive.
import {
  CLAIMS_MAX,
  BOUND_RANGE_MIN,
} from '../../../src/server/administration/gateway-ranges/claim-quota.ts';
import { KIND } from '../../../src/core/protocol/entry-kinds.ts';
import { RULES_MAX } from '../../../src/core/protocol/label-rules/rule.ts';
import { LABELS_MAX } from '../../../src/core/protocol/labels.ts';
import { query, times, type Attack, type HttpRequest } from './requests.ts';

/** Each function sends a request that must succeed, and returns the start of the response. */
export interface Senders {
  readonly asTenant: (request: HttpRequest) => Promise<string>;
  /** For settings that an application may let its customers change. */
  readonly asAdministrator: (request: HttpRequest) => Promise<string>;
}

export interface Scenario {
  readonly prepare?: (senders: Senders) => Promise<void>;
  readonly attacks: readonly Attack[];
}

let serial = 0;
const tenant = 'flooding';

function attack(route: string, name: string, request: Attack['request'], more?: Partial<Attack>): Attack {
  return { route, name: `prepared ${name}`, request, connections: 256, ...more };
}

const ERASURES = 300;
/** The longest list of ranges. Only the first range differs, so each erasure erases something. */
function erasure(at: number): HttpRequest {
  const ranges = [[at, at], ...times(999, (range) => [1_000 + 9 * range, 1_007 + 9 * range])];
  return { path: '/erasures', body: { ranges, reason: 'x'.repeat(1_024), wait: 0 } };
}

const erasures: Scenario = {
  async prepare({ asTenant }) {
    for (let at = 0; at < ERASURES; at++) await asTenant(erasure(at));
    await asTenant(query('/erasures/archive', { version: Number.MAX_SAFE_INTEGER - 1, wait: 100 }));
  },
  attacks: [
    attack('POST /proofs/label', 'erasures', () => ({ body: { label: 'l0', order: 'asc', limit: 1_000 } })),
    attack('POST /search/stats', 'erasures', () => ({ body: { timeoutMs: 2_000 } })),
    attack('POST /suggestions/labels', 'erasures', () => ({ body: {} })),
    attack('GET /erasures/archive', 'erasures', (version) =>
      query('/erasures/archive', { version, since: serial++ % 1_000 }),
    ),
    attack('POST /erasures', 'erasures', () => ({ body: { ...erasure(0).body, wait: 5, since: 0 } }), {
      connections: 32,
    }),
  ],
};

const policies: Scenario = {
  async prepare({ asAdministrator }) {
    for (let at = 0; at < 500; at++) {
      const rules = times(RULES_MAX, (rule) => ({ name: `r${rule}`, pointer: `/${at}`, type: 'value' }));
      await asAdministrator({ path: '/retention', body: { tenant, lifetimeMs: 1e12 + at } });
      await asAdministrator({ path: '/rules', body: { tenant, rules } });
    }
  },
  attacks: [
    attack('POST /proofs/label', 'policies', () => ({
      body: { tenant, kind: KIND.retention, limit: 1_000 },
    })),
    attack('POST /proofs/label', 'rules', () => ({ body: { tenant, kind: KIND.rules, limit: 1_000 } })),
    attack('POST /search', 'rules', () => ({
      body: { q: times(RULES_MAX, (at) => `r${at}:a`).join(' OR '), timeoutMs: 2_000 },
    })),
  ],
};

const labels: Scenario = {
  async prepare({ asTenant }) {
    const event = () => ({
      event: 'a',
      labels: ['all', ...times(LABELS_MAX - 1, () => `n:${serial++}`.padEnd(200, 'a'))],
    });
    for (let at = 0; at < 8; at++)
      await asTenant({ path: '/events/bulk', body: { events: times(500, event) } });
  },
  attacks: [
    attack('POST /suggestions/labels', 'labels', () => ({ body: { text: 'aaaaaaaab' } })),
    attack('POST /proofs/label', 'labels', () => ({ body: { label: 'all', limit: 1_000 } })),
  ],
};

const claims: Scenario = {
  async prepare({ asTenant }) {
    const body = { secret: 'b'.repeat(32), offset: 0 };
    // `preparations` has claimed the first range.
    for (let at = 1; at < CLAIMS_MAX; at++)
      await asTenant({ path: `/gateways/${BOUND_RANGE_MIN + at}/claim`, body });
  },
  attacks: [attack('GET /gateways', 'claims', () => ({}))],
};

export const PREPARED: readonly Scenario[] = [erasures, labels, claims, policies];
