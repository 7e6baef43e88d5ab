// qed agent status: shows what agents have verified, and how far behind they are. The exit code is
// that of the worst agent.
import { fieldOf, itemsOf, fieldsOf } from '../../src/core/base/json.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { decodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { EXIT_REJECTED, EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { readUrls, listOption } from '../cli/flags.ts';
import { type Command } from '../cli/command.ts';

/** The default metrics addresses of the auditor, the monitor and the publisher. */
const DEFAULT_ENDPOINTS = ['127.0.0.1:18100', '127.0.0.1:18200', '127.0.0.1:18300'];
const REQUEST_TIMEOUT_MS = 3_000;

const options = {
  'agent-endpoint': {
    ...listOption,
    describe: 'Metrics addresses of agents, comma-separated; each must respond',
    defaultDescription: `${DEFAULT_ENDPOINTS.join(', ')} (auditor, monitor and publisher)`,
  },
  json: { type: 'boolean', describe: 'Print the full status as JSON' },
} as const;

export const status: Command<typeof options> = {
  command: 'status',
  describe: 'Show the verification progress and lag of agents',
  options,
  examples: [['$0 agent status', 'show local agents']],
  epilogue:
    'Exit codes: 0 verified; 1 tampering proven (until the evidence file is moved to <state-dir>/evidence/acknowledged); ' +
    '2 an agent is unreachable, a check is incomplete, or a check failed without conclusive evidence.',
  async run(flags, context) {
    const given = readUrls(flags['agent-endpoint'], '--agent-endpoint');
    const urls = given.length > 0 ? given : readUrls(DEFAULT_ENDPOINTS, '--agent-endpoint');
    const { httpRequest } = await import('../../src/core/base/http/http-client.ts');
    const { proxyAwareTransport } = await import('../../src/server/http-toolkit/proxy-node.ts');
    const { transport, close } = proxyAwareTransport();
    context.defer(close);
    const found: string[] = [];
    for (const url of urls) {
      try {
        const response = await httpRequest(`${url}/status`, {
          transport: context.network?.transport ?? transport,
          timeoutMs: REQUEST_TIMEOUT_MS,
        });
        const status: unknown = JSON.parse(decodeUtf8(response.bytes) ?? '');
        context.out(flags.json === true ? JSON.stringify(status, undefined, 2) : describe(url, status));
        found.push(textOf(fieldsOf(status)['health']));
      } catch (error) {
        const cause = error instanceof QedError ? (error.cause ?? error) : error;
        found.push('silent');
        context.err(`${url}: cannot reach an agent: ${reasonOf(cause)}`);
      }
    }
    if (given.length === 0 && found.includes('silent'))
      context.err(
        'Incomplete: an auditor, a monitor and a publisher are expected at their default addresses. ' +
          'Start the missing ones, or list the agents that you run in --agent-endpoint.',
      );
    context.exit(exitCodeOf(found));
  },
};

/** Proven tampering takes precedence over incomplete checks. */
function exitCodeOf(found: readonly string[]): number {
  if (found.includes('tampering')) return EXIT_REJECTED;
  return found.every((health) => health === 'ready') ? 0 : EXIT_INCOMPLETE;
}

/** Shows the most important fields. Not every agent has all of them. */
function describe(url: string, status: unknown): string {
  const fields = fieldsOf(status);
  const log = fieldsOf(fields['log']);
  const head = `${textOf(fields['role'])} ${textOf(fields['name'])} at ${url}`;
  const rows: [string, string][] = [
    [
      'log',
      log['origin'] === undefined ? 'not known yet' : `${textOf(log['origin'])}, ${textOf(log['how'])}`,
    ],
    ...['verified', 'behind', 'intake', 'witness'].flatMap((key): [string, string][] =>
      fields[key] ? [[key, flat(fields[key])]] : [],
    ),
    ['peers', String(itemsOf(fieldsOf(fields['gossip'])['peers']).length)],
    ['health', textOf(fields['health'])],
    ...itemsOf(fields['unmet']).map(unmetRow),
    ...itemsOf(fields['tampering']).map((file): [string, string] => ['evidence', textOf(file)]),
    ['alerts', flat(fieldsOf(fields['alerts'])['raised'])],
    ...itemsOf(fields['wrong']).map((what): [string, string] => ['wrong', textOf(what)]),
    ...itemsOf(fields['nodes']).map((node): [string, string] => ['node', flat(node)]),
    ...itemsOf(fields['stores']).map((store): [string, string] => ['store', flat(store)]),
    ...itemsOf(fields['sinks']).map((sink): [string, string] => ['sink', flat(sink)]),
  ];
  return [head, ...rows.map(([name, text]) => `  ${name.padEnd(10)}${text}`)].join('\n');
}

function unmetRow(unmet: unknown): [string, string] {
  const seconds = fieldOf(unmet, 'passedSecondsAgo');
  const when = typeof seconds === 'number' ? `last succeeded ${seconds} s ago` : 'has not succeeded yet';
  return [textOf(fieldOf(unmet, 'state')), `${textOf(fieldOf(unmet, 'check'))}: ${when}`];
}

/** Formats `heardSecondsAgo: 6` as `heard seconds ago 6`, omitting nulls and the signed note. */
function flat(value: unknown): string {
  return Object.entries(fieldsOf(value))
    .filter(([name, one]) => one !== null && name !== 'checkpoint')
    .map(([name, one]) => `${name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)} ${textOf(one)}`)
    .join(', ');
}

/** Strips control characters: the text is untrusted and is printed to a terminal. */
function textOf(value: unknown): string {
  const text = typeof value === 'string' ? value : value === undefined ? '-' : JSON.stringify(value);
  return text.slice(0, 200).replace(/\p{Control}/gu, ' ');
}
