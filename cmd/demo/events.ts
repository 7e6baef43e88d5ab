// Generates the audit events of an imaginary SaaS product. The same seed gives the same events.

export const DEMO_TENANTS = ['acme', 'globex', 'initech'] as const;

export type DemoEvent = ReturnType<ReturnType<typeof demoEvents>> & {
  readonly onBehalfOf?: { readonly id: string; readonly name: string };
};

/** Earlier names and actions are more frequent. */
const ACTORS = [
  'Deploy bot',
  'Alice Ng',
  'Priya Raman',
  'Benjamin Roth',
  'Mateo Silva',
  'Yuki Sato',
  'Fatima Aziz',
  'Olga Novak',
  'Kwame Osei',
  'Noah Berg',
];
const DOCUMENTS = [
  'Q3 forecast',
  'Roadmap',
  'Payroll',
  'Board minutes',
  'Vendor contract',
  'Incident report',
];
const INVOICES = Array.from({ length: 25 }, (_, i) => `Invoice ${2_040 + i}`);
const AGENTS = ['Chrome on macOS', 'Firefox on Linux', 'Edge on Windows', 'Safari on iOS'];
const NETWORKS = ['192.0.2', '198.51.100', '203.0.113'];
const STATUS_CHANGES = [
  { from: 'draft', to: 'in review' },
  { from: 'in review', to: 'final' },
];
const ROLE_CHANGES = [
  { from: null, to: 'viewer' },
  { from: 'viewer', to: 'editor' },
  { from: 'editor', to: 'admin' },
];

interface Dice {
  readonly below: (limit: number) => number;
  readonly pick: <Item>(items: readonly Item[]) => Item;
}

type Target = Readonly<Record<'type' | 'id' | 'name', string>>;
type Action = readonly [service: string, action: string, describe: (dice: Dice) => [Target, object]];

const oneOf =
  (type: string, names: readonly string[]) =>
  ({ pick }: Dice): Target => {
    const name = pick(names);
    return { type, id: `${type}_${names.indexOf(name)}`, name };
  };
const document = oneOf('document', DOCUMENTS);
const user = oneOf('user', ACTORS);
const invoice = oneOf('invoice', INVOICES);
const app = oneOf('app', ['Web app', 'Public API', 'Admin portal']);

const HUMAN_ACTIONS: readonly Action[] = [
  ['documents', 'document.view', (dice) => [document(dice), { revision: 1 + dice.below(40) }]],
  ['auth', 'session.login', (dice) => [app(dice), { method: dice.pick(['sso', 'passkey', 'password']) }]],
  [
    'documents',
    'document.update',
    (dice) => [document(dice), { changes: { status: dice.pick(STATUS_CHANGES) } }],
  ],
  ['iam', 'role.grant', (dice) => [user(dice), { changes: { role: dice.pick(ROLE_CHANGES) } }]],
  [
    'billing',
    'invoice.approve',
    (dice) => [invoice(dice), { amount: dice.below(900_000) / 100, currency: 'EUR' }],
  ],
  ['documents', 'document.share', (dice) => [document(dice), { access: 'read' }]],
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

/** Returns a function that generates the next standard event, at `time` in Unix ms. */
export function demoEvents(seed: number, tenant: string = DEMO_TENANTS[0]) {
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
  return (time: number) => {
    const { id, name } = user(dice);
    const home = ACTORS.indexOf(name);
    const isBot = home === 0;
    const [service, action, describe] = dice.pick(isBot ? BOT_ACTIONS : HUMAN_ACTIONS);
    const [target, metadata] = describe(dice);
    const outcome = random() < (service === 'iam' || service === 'auth' ? 0.15 : 0.03) ? 'denied' : 'success';
    const email = `${name.split(' ')[0]!.toLowerCase()}@${tenant}.example`;
    return {
      action,
      actor: isBot ? { id, name } : { id, name, email },
      targets: [target],
      occurredAt: new Date(time).toISOString(),
      outcome,
      metadata,
      context: {
        ip: `${dice.pick(NETWORKS)}.${10 + 17 * home}`,
        userAgent: isBot ? 'deploy-bot/4.2' : AGENTS[home % AGENTS.length],
        service,
      },
      salt: hex() + hex() + hex() + hex(),
    };
  };
}

const DELEGATES = new Map([
  ['role.grant', { id: 'staff_7', name: 'Sam (Support)' }],
  ['document.share', { id: 'agent_1', name: 'AI assistant' }],
]);

/** Has a support engineer or an AI agent act for the user, if the action is one of theirs. */
export function delegated(event: DemoEvent): DemoEvent {
  const actor = DELEGATES.get(event.action);
  return actor ? { ...event, actor, onBehalfOf: event.actor } : event;
}

/** A linear congruential generator. Only its high bits are used. */
function createRandom(seed: number): () => number {
  let state = Math.imul(seed, 0x9e3779b1);
  return () => (state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0) / 2 ** 32;
}
