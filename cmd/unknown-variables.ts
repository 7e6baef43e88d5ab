// Finds misspelt QED_ variables. The parser cannot: commands share an environment, so each ignores
// the variables that are not its own.
import { nearest } from './cli/parser.ts';
import { optionOf, PREFIX, variableOf } from './cli/settings.ts';

const words = (text: string): string[] => text.trim().split(/\s+/);

/** The options and aliases of all commands, listed so that none is loaded. A test compares them. */
export const OPTION_NAMES = words(`
  abandon-range accept-data-loss action advertise-host agent-endpoint alerts-urls allow-empty
  allow-network allow-unauthenticated allowed-host api-key api-keys-file archive archive-every
  bind bootstrap-from bootstrap-node cache-size chunk compare console console-url continue
  cors-origin count count-by cursor database-url date days default-tenant denied-keys-file
  deployment dir discover domain drills dry-run e embed-origin end endpoint endpoints engine
  etcd-allow-http etcd-ca etcd-cert etcd-endpoints etcd-key etcd-password etcd-prefix etcd-user
  event event-digest every evidence f feed-secret fields file files follow forget format from
  gateway-endpoint gossip-addr gossip-join-addr head header heads histogram hold host http-addr
  idempotency-key identity insecure join join-addr json k keep kill l label lifetime limit link
  list list-interval listen log log-access log-requests max-age max-faulty max-lag max-outage
  memory metrics-addr mgmt-addr mgmt-endpoint minimum-age mirror-url more must-exist n name
  names-url node node-id nodes none o oidc-audience oidc-group oidc-groups-claim oidc-issuer once
  order origin out p path pause payloads payloads-as-of post preset print-schema private-key
  probe-interval progress-file proof pub-urls public-addr public-only public-proofs qed-urls query
  quick raft-addr raftpath range rate-limit reason refresh replay report resend resume revoke
  rounds rule save save-receipt save-tlog-proof scope send-payloads shell show-events since sink
  sole-writer sort spool spool-max stale start state-dir store-key strict system
  target tenant tenant-key tenant-rate-limit text time timeout tls-ca tls-cert tls-key to trace
  trust ttl until verbose verify version vkey wait witness-addr witness-every witness-fail-open
  witness-policy y yes
`);

/** The settings that qed reads: the options, and the variables that have no flag. */
const SETTINGS = [
  ...OPTION_NAMES,
  ...words('config health-socket key-passphrase key-passphrase-file recover-command scheduled-run'),
];

/** The variables of the deployment files, the examples and the tests, which may also run qed. */
const OTHER_USES = words(`
  api-key-acme api-key-globex application auditor-key bound coalescing drops-payloads events fork
  gateway no-tenants plans plans-admin policy recovered search seed seed-factor tenants test-image
  vectors
`);

/** Returns a warning for each unknown variable. None has a value, which may be a secret. */
export function describeUnknownVariables(env: NodeJS.ProcessEnv): string[] {
  return Object.entries(env).flatMap(([variable, value = '']) => {
    if (!variable.startsWith(PREFIX) || isKnown(optionOf(variable)) || isServiceLink(variable, value))
      return [];
    const meant = nearest(
      optionOf(variable),
      SETTINGS.filter((name) => name.length > 1),
    );
    const suggestion = meant === undefined ? '' : ` Did you mean ${variableOf(meant)}?`;
    return [`${variable} is not a setting, and is ignored.${suggestion}`];
  });
}

function isKnown(name: string): boolean {
  // The parser refuses a negated switch. Suggesting the switch would reverse what was meant.
  return SETTINGS.includes(name.replace(/^no-/, '')) || OTHER_USES.includes(name);
}

/** Kubernetes sets these in each pod, for every service with a name such as qed or qed-store. */
function isServiceLink(variable: string, value: string): boolean {
  return (
    /_SERVICE_(?:HOST|PORT)|_PORT_\d{1,5}_(?:TCP|UDP)/.test(variable) ||
    (variable.endsWith('_PORT') && /^(?:tcp|udp):/.test(value))
  );
}
