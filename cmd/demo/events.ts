// Generates the audit events of an imaginary SaaS product. The same seed gives the same events.
import {
  APPS,
  ASSISTANT,
  DEPLOY_BOT,
  DOCUMENTS,
  INVOICES,
  SUPPORT,
  TEAMS,
  USERS,
  type Entity,
} from './directory.ts';

export const DEMO_TENANTS = ['acme', 'globex', 'initech'] as const;

type Actor = Entity & { readonly email?: string };

export interface DemoEvent {
  readonly action: string;
  readonly actor: Actor;
  readonly onBehalfOf?: Actor;
  readonly targets: readonly Entity[];
  readonly occurredAt: string;
  readonly outcome: 'success' | 'denied';
  readonly metadata: object;
  readonly context: Readonly<Record<'ip' | 'userAgent' | 'service', string>>;
  readonly salt: string;
}

const BOT_SHARE = 0.15;
const USER_AGENTS = [
  'Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/141.0.0.0 Safari/537.36',
  'Mozilla/5.0 (X11; Linux x86_64; rv:143.0) Gecko/20100101 Firefox/143.0',
  'Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/141.0.0.0 Safari/537.36 Edg/141.0.0.0',
  'Mozilla/5.0 (iPhone; CPU iPhone OS 18_6 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/18.6 Mobile/15E148 Safari/604.1',
];
const NETWORKS = ['192.0.2.', '198.51.100.', '203.0.113.', '2001:db8:85a3:8d3:1319:8a2e:370:'];
const STATUS_CHANGES = [
  { from: 'draft', to: 'in review' },
  { from: 'in review', to: 'final' },
];
const ROLE_CHANGES = [
  { from: null, to: 'viewer' },
  { from: 'viewer', to: 'editor' },
  { from: 'editor', to: 'admin' },
];
const RANGES = ['192.0.2.0/25', '192.0.2.128/26', '198.51.100.0/24', '203.0.113.0/27', '2001:db8::/48'];
const FACTORS = ['passkey', 'authenticator', 'sms'];
/** Lists that gain an item, lose one, do both, or are only reordered. */
const SETTING_CHANGES = [
  { allowedRanges: { from: RANGES, to: [...RANGES.slice(0, 3), '0.0.0.0/0', ...RANGES.slice(3)] } },
  { allowedRanges: { from: RANGES, to: RANGES.slice(1) } },
  {
    secondFactors: { from: FACTORS, to: ['passkey', 'authenticator', 'security key'] },
    sessionHours: { from: 24, to: 8 },
  },
  { secondFactors: { from: FACTORS, to: [...FACTORS].reverse() } },
];

interface Dice {
  readonly below: (limit: number) => number;
  /** Earlier items are more frequent. */
  readonly pick: <Item>(items: readonly Item[]) => Item;
}

type Action = readonly [
  service: string,
  action: keyof typeof ACTION_TITLES,
  describe: (dice: Dice) => [targets: readonly Entity[], metadata: object],
];

const PEOPLE = Object.values(USERS);
const MAILBOXES = Object.keys(USERS);

const HUMAN_ACTIONS: readonly Action[] = [
  ['documents', 'document.view', ({ pick, below }) => [[pick(DOCUMENTS)], { revision: 1 + below(40) }]],
  ['auth', 'session.login', ({ pick }) => [[pick(APPS)], { method: pick(['sso', 'passkey', 'password']) }]],
  [
    'documents',
    'document.update',
    ({ pick }) => [[pick(DOCUMENTS)], { changes: { status: pick(STATUS_CHANGES) } }],
  ],
  [
    'iam',
    'role.grant',
    ({ pick }) => [[pick(PEOPLE), pick(APPS)], { changes: { role: pick(ROLE_CHANGES) } }],
  ],
  ['iam', 'team.add_member', ({ pick }) => [[pick(TEAMS), pick(PEOPLE)], { via: 'invitation' }]],
  ['iam', 'settings.update', ({ pick }) => [[pick(APPS)], { changes: pick(SETTING_CHANGES) }]],
  [
    'billing',
    'invoice.approve',
    ({ pick, below }) => [[pick(INVOICES)], { amount: below(900_000) / 100, currency: 'EUR' }],
  ],
  [
    'documents',
    'document.share',
    ({ pick, below }) => {
      const first = below(PEOPLE.length);
      return [[pick(DOCUMENTS), ...PEOPLE.slice(first, first + 1 + below(4))], { access: 'read' }];
    },
  ],
  [
    'iam',
    'team.remove_member',
    ({ pick }) => [[pick(TEAMS), pick(PEOPLE)], { reason: 'changed department' }],
  ],
  ['iam', 'key.create', ({ pick }) => [[pick(APPS)], { scopes: ['read'], expiresInDays: 90 }]],
  ['documents', 'document.export', ({ pick }) => [[pick(DOCUMENTS)], { format: pick(['pdf', 'csv']) }]],
  ['billing', 'invoice.refund', ({ pick }) => [[pick(INVOICES)], { reason: 'duplicate charge' }]],
  ['iam', 'mfa.reset', ({ pick, below }) => [[pick(PEOPLE)], { ticket: `SUP-${1_000 + below(9_000)}` }]],
];

const BOT_ACTIONS: readonly Action[] = [
  [
    'deploy',
    'release.deploy',
    ({ pick, below }) => [[pick(APPS)], { release: `2.${below(30)}.${below(5)}` }],
  ],
  ['deploy', 'secret.read', ({ pick }) => [[pick(APPS)], { name: pick(['database-url', 'signing-key']) }]],
  ['deploy', 'release.rollback', ({ pick }) => [[pick(APPS)], { reason: 'error rate above 1%' }]],
];

export const ACTION_TITLES = {
  'document.view': 'viewed a document',
  'document.update': 'changed a document',
  'document.share': 'shared a document',
  'document.export': 'exported a document',
  'session.login': 'signed in',
  'role.grant': 'granted a role',
  'team.add_member': 'added a team member',
  'team.remove_member': 'removed a team member',
  'settings.update': 'changed the settings',
  'key.create': 'created an API key',
  'mfa.reset': 'reset a second factor',
  'invoice.approve': 'approved an invoice',
  'invoice.refund': 'refunded an invoice',
  'release.deploy': 'deployed a release',
  'release.rollback': 'rolled back a release',
  'secret.read': 'read a secret',
} as const;

/** Returns a function that generates the next standard event, at `time` in Unix ms. */
export function demoEvents(seed: number, tenant: string = DEMO_TENANTS[0]): (time: number) => DemoEvent {
  const random = createRandom(seed);
  const dice: Dice = {
    below: (limit) => Math.floor(random() * limit),
    pick: (items) => items[Math.floor(random() ** 1.7 * items.length)]!,
  };
  const hex = (): string =>
    dice
      .below(2 ** 32)
      .toString(16)
      .padStart(8, '0');
  return (time) => {
    const isBot = random() < BOT_SHARE;
    const user = dice.pick(PEOPLE);
    const seat = PEOPLE.indexOf(user);
    const [service, action, describe] = dice.pick(isBot ? BOT_ACTIONS : HUMAN_ACTIONS);
    const [targets, metadata] = describe(dice);
    const outcome = random() < (service === 'iam' || service === 'auth' ? 0.15 : 0.03) ? 'denied' : 'success';
    return {
      action,
      actor: isBot ? DEPLOY_BOT : { ...user, email: `${MAILBOXES[seat]!}@${tenant}.example` },
      targets,
      occurredAt: new Date(time).toISOString(),
      outcome,
      metadata,
      context: {
        ip: `${dice.pick(NETWORKS)}${isBot ? 10 : 27 + 17 * seat}`,
        userAgent: isBot ? 'deploy-bot/4.2' : USER_AGENTS[seat % USER_AGENTS.length]!,
        service,
      },
      salt: hex() + hex() + hex() + hex(),
    };
  };
}

const DELEGATES = new Map([
  ['role.grant', SUPPORT],
  ['document.share', ASSISTANT],
]);

/** Like `demoEvents`, but a support engineer or an AI agent sometimes acts for the user. */
export function demoTrail(seed: number, tenant?: string): (time: number) => DemoEvent {
  const next = demoEvents(seed, tenant);
  let count = 0;
  return (time) => {
    const event = next(time);
    const actor = count++ % 5 < 2 ? DELEGATES.get(event.action) : undefined;
    return actor ? { ...event, actor, onBehalfOf: event.actor } : event;
  };
}

/** A linear congruential generator. Only its high bits are used. */
function createRandom(seed: number): () => number {
  let state = Math.imul(seed, 0x9e3779b1);
  return () => (state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0) / 2 ** 32;
}
