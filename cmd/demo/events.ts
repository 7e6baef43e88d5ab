// Generates the audit events of an imaginary SaaS product. The same seed gives the same events.

export const DEMO_TENANTS = ['acme', 'globex', 'initech'] as const;

export interface DemoEvent {
  /** JSON. */
  readonly event: string;
  /** `actor:`, `service:`, `action:`, `resource:` and `outcome:`. */
  readonly labels: readonly string[];
}

/** Earlier names and actions are more frequent. */
const ACTORS = [
  'deploy-bot',
  'alice',
  'priya',
  'benjamin',
  'mateo',
  'yuki',
  'fatima',
  'olga',
  'kwame',
  'noah',
];
const DOCUMENTS = [
  'q3-forecast',
  'roadmap',
  'payroll',
  'board-minutes',
  'vendor-contract',
  'incident-report',
];
const AGENTS = ['Chrome on macOS', 'Firefox on Linux', 'Edge on Windows', 'Safari on iOS'];
const NETWORKS = ['192.0.2', '198.51.100', '203.0.113'];

interface Dice {
  readonly below: (limit: number) => number;
  readonly pick: <Item>(items: readonly Item[]) => Item;
}

type Action = readonly [service: string, action: string, describe: (dice: Dice) => [string, object]];

const document = ({ pick }: Dice): string => `document/${pick(DOCUMENTS)}`;
const user = ({ pick }: Dice): string => `user/${pick(ACTORS.slice(1))}`;
const invoice = ({ below }: Dice): string => `invoice/${2_040 + below(25)}`;
const app = ({ pick }: Dice): string => `app/${pick(['api', 'web', 'worker'])}`;

const HUMAN_ACTIONS: readonly Action[] = [
  ['documents', 'document.view', (dice) => [document(dice), { revision: 1 + dice.below(40) }]],
  ['auth', 'session.login', ({ pick }) => ['app/web', { method: pick(['sso', 'passkey', 'password']) }]],
  ['documents', 'document.update', (dice) => [document(dice), { bytesChanged: dice.below(9_000) }]],
  ['iam', 'role.grant', (dice) => [user(dice), { role: dice.pick(['viewer', 'editor', 'admin']) }]],
  [
    'billing',
    'invoice.approve',
    (dice) => [invoice(dice), { amount: dice.below(900_000) / 100, currency: 'EUR' }],
  ],
  ['documents', 'document.share', (dice) => [document(dice), { with: user(dice), access: 'read' }]],
  ['iam', 'key.create', (dice) => [app(dice), { scopes: ['read'], expiresInDays: 90 }]],
  ['documents', 'document.export', (dice) => [document(dice), { format: dice.pick(['pdf', 'csv']) }]],
  ['billing', 'invoice.refund', (dice) => [invoice(dice), { reason: 'duplicate charge' }]],
  ['iam', 'mfa.reset', (dice) => [user(dice), { ticket: `SUP-${1_000 + dice.below(9_000)}` }]],
];

const BOT_ACTIONS: readonly Action[] = [
  ['deploy', 'release.deploy', (dice) => [app(dice), { release: `2.${dice.below(30)}.${dice.below(5)}` }]],
  ['deploy', 'secret.read', (dice) => [app(dice), { name: dice.pick(['database-url', 'signing-key']) }]],
  ['deploy', 'release.rollback', (dice) => [app(dice), { reason: 'error rate above 1%' }]],
];

/** Returns a function that generates the next event, which occurred at `time` in Unix ms. */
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
    const name = dice.pick(ACTORS);
    const home = ACTORS.indexOf(name);
    const isBot = home === 0;
    const [service, action, describe] = dice.pick(isBot ? BOT_ACTIONS : HUMAN_ACTIONS);
    const [resource, details] = describe(dice);
    const outcome = random() < (service === 'iam' || service === 'auth' ? 0.15 : 0.03) ? 'denied' : 'success';
    const event = {
      time: new Date(time).toISOString(),
      actor: isBot ? { name, type: 'service' } : { name, type: 'user', email: `${name}@${tenant}.example` },
      service,
      action,
      resource,
      outcome,
      details,
      client: {
        ip: `${dice.pick(NETWORKS)}.${10 + 17 * home}`,
        userAgent: isBot ? 'deploy-bot/4.2' : AGENTS[home % AGENTS.length],
      },
      requestId: hex() + hex(),
    };
    const labels = Object.entries({ actor: name, service, action, resource, outcome });
    return { event: JSON.stringify(event), labels: labels.map((pair) => pair.join(':')) };
  };
}

/** A linear congruential generator. Only its high bits are used. */
function createRandom(seed: number): () => number {
  let state = Math.imul(seed, 0x9e3779b1);
  return () => (state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0) / 2 ** 32;
}
