// Requires test cases for every alert rule. monitoring.extended.test.ts runs them with promtool.
import { alertsOf, cases, ENDS_BY, expand, healthy, outsiderCases } from './harness/alert-cases.ts';
import { readRules } from './harness/monitoring.ts';

const rules = readRules();

it('every alert has a case in which it fires', () => {
  expect(new Set(cases.flatMap(alertsOf))).toEqual(new Set(rules.map(({ alert }) => alert)));
});

it('every alert has healthy series, so that it is not silent for lack of data', () => {
  const known = new Set(Object.keys(healthy).map((series) => series.split('{')[0]));
  const used = rules.flatMap(({ expr }) => expr.match(/\b(?:qed|process|nodejs|node|kube)_\w+/g) ?? []);
  expect(used.filter((name) => !known.has(name))).toEqual([]);
});

it('the healthy series last to the end, so that no alert ends for lack of data', () => {
  expect(Object.entries(healthy).filter(([, values]) => expand(values).length <= ENDS_BY)).toEqual([]);
});

it('outages page, and outsiders cannot', () => {
  const paging = rules.filter(({ labels }) => labels.severity === 'critical').map(({ alert }) => alert);
  expect(outsiderCases.flatMap(alertsOf).filter((alert) => paging.includes(alert))).toEqual([]);
  expect(paging).toEqual(
    expect.arrayContaining([
      'QedAppendsRefused',
      'QedAppendsFailing',
      'QedStoreDegraded',
      'QedCertificateExpired',
      'QedAgentGone',
      'QedRelayNotDelivering',
      'QedRelayGone',
      'QedFeedGone',
      'QedFeedNotDelivering',
      'QedFeedVerificationFailed',
    ]),
  );
});
