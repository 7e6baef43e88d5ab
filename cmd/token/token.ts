// qed token: creates viewer tokens and console links.
import { isLoopbackUrl } from '../../src/core/base/address.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { omitUndefined } from '../../src/core/base/options.ts';
import { TOKEN_SECONDS_MAX } from '../../src/core/protocol/limits.ts';
import { formatJson, type Command, type CommandNode } from '../cli/command.ts';
import { parseDuration } from '../../src/core/base/duration.ts';
import { readUrls, usage } from '../cli/flags.ts';
import { SUMMARIES } from '../cli/summaries.ts';
import { checkGivenTrust, connect, connectionOptions, tenantOptions } from '../client/connect.ts';

const options = {
  ...tenantOptions,
  label: { type: 'string', describe: 'Restrict the token to the events with this label' },
  ttl: { type: 'string', default: '15m', describe: 'Lifetime, at most 1h' },
  link: { type: 'boolean', default: false, describe: 'Print a console link instead of the token' },
  'console-url': {
    type: 'string',
    describe: "The node's URL in the link",
    defaultDescription: 'the endpoint that answered',
  },
  ...connectionOptions,
} as const;

const create: Command<typeof options> = {
  command: 'create',
  describe: 'Create a short-lived token that reads one tenant or label',
  options,
  examples: [
    ['$0 token create --tenant acme --link', "a link to acme's audit trail"],
    ['$0 token create --tenant acme --label actor:alice --ttl 5m', "a token for alice's events"],
  ],
  async run(flags, context) {
    const ttlSeconds = (parseDuration(flags.ttl) ?? Infinity) / 1000;
    if (ttlSeconds > TOKEN_SECONDS_MAX) throw usage('--ttl: expected a duration from 1s to 1h, such as 15m');
    const consoleUrl = readConsoleUrl(flags['console-url']);
    await checkGivenTrust(flags, context);
    const { client } = await connect(flags, context);
    const created = await client
      .createViewerToken(omitUndefined({ label: flags.label, ttlSeconds, consoleUrl }))
      .catch(adviseApiKey);
    context.out(flags.json ? formatJson(created) : created[flags.link ? 'link' : 'token']);
  },
};

/** A node without API keys serves all other requests, so this is where a trial first needs one. */
function adviseApiKey(error: unknown): never {
  // A node that has rejected an API key gives its own hint.
  if (!(error instanceof QedError) || error.code !== 'unauthorized' || error.hint !== undefined) throw error;
  throw new QedError(error.code, error.message, {
    cause: error,
    hint:
      'Pass one with -k or QED_API_KEY. If the log has none, run export QED_API_KEY=$(qed generate api-key me --scope admin), ' +
      'and restart the node as qed start --api-keys-file api_keys.',
  });
}

/** A link has a token, so plain HTTP to another machine must be asked for. */
function readConsoleUrl(given = ''): string | undefined {
  const [url] = readUrls(given, '--console-url');
  if (!url?.startsWith('http:') || isLoopbackUrl(url) || given.trim().startsWith('http:')) return url;
  throw usage(`--console-url: ${JSON.stringify(given.slice(0, 120))} has no scheme`, {
    hint: 'Begin it with https://. With http://, the token would travel unencrypted.',
  });
}

export const tokenCommand: CommandNode = {
  command: 'token',
  describe: SUMMARIES.token,
  commands: [create],
};
