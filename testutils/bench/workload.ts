// The audit workload: JSON events of about 570 bytes with four labels. Tenants (500), actors
// (20,000), actions (40) and targets (200,000) follow a Zipf-like distribution.
//
// The generator shares the machine with the servers, so it fills a template instead of serialising.
import { seededRandom } from '../fixtures/random.ts';

const TENANTS = 500;
export const LABEL_NAMES = ['tenant', 'actor', 'action', 'target'] as const;

export interface AuditEvent {
  /** In the order of LABEL_NAMES. */
  readonly fields: readonly [string, string, string, string];
  /** A value for each placeholder of the template. None needs escaping. */
  readonly values: readonly (string | number)[];
}

const TEMPLATE =
  '{"id":"$","time":"$","tenant":"$","action":"$","actor":{"id":"$","type":"user",' +
  '"email":"member$@example.com"},"target":{"id":"$","type":"$","name":"Customer contract $"},' +
  '"context":{"ip":"$","userAgent":"$","requestId":"$","sessionId":"$"},"outcome":"success",' +
  '"changes":[{"field":"amount","from":$,"to":$}],"service":"billing-api"}';
const PLAIN = TEMPLATE.split('$');
const ESCAPED = JSON.stringify(TEMPLATE).split('$');

const TYPES = ['account', 'contract', 'export', 'group', 'invoice', 'payment', 'policy', 'webhook'];
const VERBS = ['viewed', 'changed', 'created', 'approved', 'removed'];
const BROWSERS = [
  'Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36',
  'Mozilla/5.0 (iPad; CPU OS 18_0 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/18.0 Safari/604.1',
  'Mozilla/5.0 (Windows NT 10.0; Win64; x64; rv:139.0) Gecko/20100101 Firefox/139.0',
];
const HEX = Array.from({ length: 2 ** 16 }, (_, value) => value.toString(16).padStart(4, '0'));

const random = seededRandom(1);
const hex32 = (value: number): string => HEX[value >>> 16]! + HEX[value & 0xffff]!;
const hex64 = (): string => hex32(random.below(2 ** 32)) + hex32(random.below(2 ** 32));
/** From 1 to `count`, with a probability inversely proportional to the result. */
const rank = (count: number): number => Math.floor((count + 1) ** (random.below(2 ** 30) / 2 ** 30));

const ACTORS = Array.from({ length: 20_000 }, (_, at) => ({
  id: `user_${at + 1}`,
  ip: ['10', random.below(256), random.below(256), random.below(256)].join('.'),
  browser: random.pick(BROWSERS),
  session: hex64(),
}));
let time = Date.UTC(2026, 0);

export function nextEvent(): AuditEvent {
  const actorRank = rank(ACTORS.length);
  const kind = rank(40) - 1;
  const targetRank = rank(200_000);
  const { id, ip, browser, session } = ACTORS[actorRank - 1]!;
  const type = TYPES[Math.floor(kind / VERBS.length)]!;
  const tenant = `org_${rank(TENANTS)}`;
  const action = `${type}.${VERBS[kind % VERBS.length]}`;
  const target = `res_${targetRank}`;
  const iso = new Date((time += 41)).toISOString();
  // prettier-ignore
  const values = [
    hex64() + hex64(), iso, tenant, action, id, actorRank, target, type, targetRank,
    ip, browser, hex64(), session, random.below(1e5), random.below(1e5),
  ];
  return { fields: [tenant, id, action, target], values };
}

export const nextEvents = (count: number): AuditEvent[] => Array.from({ length: count }, nextEvent);

function render(parts: readonly string[], { values }: AuditEvent): string {
  let text = parts[0]!;
  for (let at = 0; at < values.length; at++) text += `${values[at]}${parts[at + 1]}`;
  return text;
}

export const textOf = (event: AuditEvent): string => render(PLAIN, event);

export const labelsOf = ({ fields }: AuditEvent): string[] =>
  fields.map((value, at) => `${LABEL_NAMES[at]}:${value}`);

/** The event with its labels, as the append routes take it. */
export function appendJsonOf(event: AuditEvent): string {
  const [tenant, actor, action, target] = event.fields;
  const labels = `"tenant:${tenant}","actor:${actor}","action:${action}","target:${target}"`;
  return `{"event":${render(ESCAPED, event)},"labels":[${labels}]}`;
}

/** The event in its tenant, for a log that derives the labels with `RULES`. */
export const tenantJsonOf = (event: AuditEvent): string =>
  `{"event":${render(ESCAPED, event)},"tenant":"${event.fields[0]}"}`;

export const RULES = ['/tenant', '/actor/id', '/action', '/target/id'].map((pointer, at) => ({
  name: LABEL_NAMES[at],
  pointer,
  type: 'value',
}));

/** A unique event of 100 bytes. */
export const smallEvent = (): string => hex64().repeat(7).slice(0, 100);

/** Apart, so that reads do not change the events that follow. */
const readRandom = seededRandom(2);

/** A tenant that fills a page of 50 in a log of this size. */
export const busyTenant = (size: number): string =>
  `org_${1 + readRandom.below(Math.min(TENANTS, Math.ceil(size / 600)))}`;

/**
 * Distinct labels in random order, each of which fills a page of 50 in a log of this size. They are
 * the rarest such labels, so their events are spread over most of the log.
 */
export function rareLabels(size: number): string[] {
  const labels = Object.entries({ 'actor:user': 20_000, 'target:res': 200_000 }).flatMap(([name, count]) => {
    // This rank has about 100 events.
    const last = Math.min(count, Math.ceil(size / Math.log(count) / 100));
    return Array.from({ length: Math.ceil(last * 0.75) }, (_, at) => `${name}_${last - at}`);
  });
  return labels
    .map((label) => ({ label, order: random.below(2 ** 30) }))
    .sort((a, b) => a.order - b.order)
    .map(({ label }) => label);
}
