// Vectors for holds and extensions. The expected results are written by hand, from the
// specification. Times are small, and policies are logged at the versions 10, 20, 30 and so on.

interface Step {
  readonly time: number;
  readonly isDefault?: true;
  readonly hold?: true;
  readonly keepUntil?: number;
  readonly extensions?: readonly object[];
}

type Case = [
  why: string,
  policies: Step[],
  version: number,
  expiresAt: number,
  now: number,
  isRequired: boolean,
];

const extending = (time: number, ...extensions: { before?: number; until: number }[]): Step => ({
  time,
  keepUntil: extensions[0]!.until,
  extensions,
});
const FIRST = { before: 10, until: 900 };
const RAISE = extending(100, { until: 900 });
const TRIAL = [RAISE, extending(110, FIRST)];
const TWO_TRIALS = [...TRIAL, extending(300, FIRST, { until: 600 })];
const PROLONGED = [...TRIAL, extending(300, { until: 1_100 })];
const held = (time: number): Step => ({ ...extending(time, FIRST), hold: true });
const LOG_WIDE_HOLD: Step = { time: 300, isDefault: true, hold: true };

const CASES: Case[] = [
  ['an event before a raise', [RAISE], 9, 101, 899, true],
  ['the end of the extension', [RAISE], 9, 101, 900, false],
  ['an event that expired at the raise', [RAISE], 9, 100, 500, false],
  ['an event after a raise', [RAISE], 11, 200, 500, false],
  ['an event before a trial', TRIAL, 9, 200, 500, true],
  ['an event at the bound', [RAISE, extending(110, { before: 5, until: 900 })], 5, 200, 500, false],
  ['an event after a trial', TRIAL, 21, 200, 500, false],
  ['a later event under a keepUntil without extensions', [{ time: 100, keepUntil: 900 }], 11, 200, 500, true],
  [
    'a bound that is added later',
    [{ time: 100, keepUntil: 900 }, extending(300, { until: 900 })],
    11,
    200,
    500,
    true,
  ],
  ['the first of two extensions', TWO_TRIALS, 9, 200, 700, true],
  ['the second of two extensions', TWO_TRIALS, 21, 301, 599, true],
  ['the end of the second extension', TWO_TRIALS, 21, 301, 600, false],
  ['an extension that continues another', PROLONGED, 9, 200, 1_000, true],
  ['an event that expired between two raises', PROLONGED, 21, 200, 500, false],
  ['a hold that continues an extension', [...TRIAL, held(300)], 9, 200, 1_000, true],
  ['a hold after the expiry of an event without an extension', [...TRIAL, held(300)], 21, 200, 500, false],
  ['a log-wide hold before the expiry', [...TRIAL, LOG_WIDE_HOLD], 21, 301, 1_000, true],
  ['a log-wide hold after the expiry', [...TRIAL, LOG_WIDE_HOLD], 21, 300, 500, false],
  [
    'an extension that continues a hold',
    [{ time: 50, hold: true }, extending(300, { until: 900 })],
    9,
    200,
    500,
    true,
  ],
  ['an inherited extension', [{ ...RAISE, isDefault: true }], 9, 200, 500, true],
  ['an extension that has been ended', [RAISE, { time: 300 }], 9, 200, 500, false],
  ['a raise after that', [RAISE, { time: 300 }, extending(400, { until: 900 })], 9, 200, 500, false],
];

const steps = (length: number) => Array.from({ length }, (_, at) => ({ before: at + 1, until: 900 - at }));

const FORMS: [why: string, members: Omit<Step, 'time'>, holds: boolean][] = [
  ['16 extensions', { keepUntil: 900, extensions: steps(16) }, true],
  ['17 extensions', { keepUntil: 900, extensions: steps(17) }, false],
  ['no extensions', { keepUntil: 900, extensions: [] }, false],
  ['extensions without keepUntil', { extensions: [FIRST] }, false],
  ['another keepUntil', { keepUntil: 901, extensions: [FIRST] }, false],
  ['a repeated before', { keepUntil: 900, extensions: [FIRST, { before: 10, until: 800 }] }, false],
  ['a repeated until', { keepUntil: 900, extensions: [FIRST, { before: 11, until: 900 }] }, false],
  [
    'an omitted before that is not the last',
    { keepUntil: 900, extensions: [{ until: 900 }, { until: 800 }] },
    false,
  ],
  ['a before of null', { keepUntil: 900, extensions: [{ before: null, until: 900 }] }, false],
  ['an unknown member', { keepUntil: 900, extensions: [{ after: 1, until: 900 }] }, false],
];

function payloadOf({ extensions, hold, keepUntil }: Omit<Step, 'time'>): string {
  const salt = '00'.repeat(16);
  return JSON.stringify({
    extensions,
    hold: hold ?? false,
    keepUntil,
    lifetimeMs: 100,
    minimumAgeMs: 0,
    salt,
  });
}

export function makeRetentionVectors() {
  return {
    about:
      "whether the policies of a tenant and the default tenant require that tenant's expired payload at `now`; and well-formed policies",
    cases: CASES.map(([why, policies, version, expiresAt, now, isRequired]) => ({
      why,
      policies: policies.map((step, at) => ({
        version: 10 * (at + 1),
        time: step.time,
        isDefaultTenant: step.isDefault ?? false,
        payload: payloadOf(step),
      })),
      event: { version, expiresAt },
      now,
      isRequired,
    })),
    forms: FORMS.map(([why, members, holds]) => ({ why, payload: payloadOf(members), holds })),
  };
}
