// qed rotate: rotates the signing key of a running log.
import { z } from 'zod';
import { QedError } from '../src/base/errors.ts';
import { type Client } from '../src/client/client.ts';
import { formatVkey } from '../src/crypto/vkey.ts';
import { rotationEvent } from '../src/protocol/system-events/rotation.ts';
import { commandAdder, type Command } from './cli/command.ts';
import { EXIT_INCOMPLETE } from './cli/exit-codes.ts';
import { usage } from './cli/flags.ts';
import { mgmtRequest, parseResponse, printUnverified, withExitCodes } from './cli/admin.ts';
import { confirmableOptions, connectToConfirm, printConfirmed } from './client/admin-change.ts';

const DAY_MS = 86_400_000;

const options = {
  next: {
    type: 'string',
    describe: 'The vkey of the new key',
    defaultDescription: 'that of the unused key next to the current one',
  },
  'old-signs-for': {
    type: 'number',
    default: 30,
    describe: 'Days during which the old key also signs, for tools that do not follow rotations',
  },
  stolen: {
    type: 'boolean',
    default: false,
    describe: 'The old key is compromised: retire it immediately and require only a majority of nodes',
  },
  ...confirmableOptions,
} as const;

const responseSchema = z.discriminatedUnion('kind', [
  z.looseObject({ kind: z.literal('made'), vkey: z.string(), path: z.string() }),
  z.looseObject({
    kind: z.literal('rotated'),
    vkey: z.string(),
    version: z.int(),
    lacking: z.array(z.string()),
  }),
]);

const rotate: Command<typeof options> = {
  command: 'rotate',
  describe: 'Rotate the signing key on all nodes',
  options,
  positional: withExitCodes,
  examples: [
    ['$0 rotate -k "$KEY"', 'first run: generate the new key, and exit with 2'],
    ['$0 rotate -k "$KEY"', 'second run: activate it'],
    ['$0 rotate -k "$KEY" --stolen', 'update witnesses first; see docs/guides/keys.md'],
  ],
  async run(flags, context) {
    const days = flags['old-signs-for'];
    if (!(days >= 0 && days <= 3_650)) throw usage('--old-signs-for: not a number of days from 0 to 3650');
    const until = flags.stolen ? 0 : Math.round(context.now() + days * DAY_MS);
    const body = { until, ...(flags.next === undefined ? {} : { vkey: flags.next }) };
    context.hideArguments('qed rotate');
    const connection = await connectToConfirm(flags, context);
    try {
      const client = connection?.client;
      // A rotation has no nonce. Its version, `until` and key distinguish it from an earlier one.
      const before = await client?.snapshot(undefined, { linearizable: true });
      const json = await mgmtRequest(flags, context, '/rotate', body);
      const result = parseResponse(responseSchema, json);
      if (result.kind === 'made') {
        printUnverified(context, flags.json, json, textOf(result));
        context.exit(EXIT_INCOMPLETE);
        return;
      }
      const isRequested =
        result.version > (before?.snapshot.version ?? -1) && (flags.next ?? result.vkey) === result.vkey;
      const confirm =
        client &&
        (async () => {
          const version = isRequested ? await findRotation(client, result, until) : undefined;
          // `until` is always 0 with --stolen, and a proxy can replay the state in `before`.
          if (version !== undefined && flags.stolen && flags.next === undefined)
            throw new QedError('bad-request', unconfirmed(version));
          return version;
        });
      await printConfirmed(
        context,
        flags.json,
        { json, text: textOf(result), confirmed: ['kind', 'vkey'] },
        confirm,
      );
    } finally {
      await connection?.close();
    }
  },
};

const unconfirmed = (version: number): string =>
  `event ${version} records this vkey, but without --next it may be an earlier rotation; ` +
  'compare the vkey with that of the new key file';

async function findRotation(
  client: Client,
  reported: { readonly version: number; readonly vkey: string },
  until: number,
): Promise<number | undefined> {
  for await (const { version, event } of client.find('qed:rotation', { limit: 1, linearizable: true })) {
    const logged = event && rotationEvent.decode(event);
    if (version === reported.version && logged?.until === until && formatVkey(logged.next) === reported.vkey)
      return version;
  }
  return undefined;
}

function textOf(result: z.output<typeof responseSchema>): string {
  if (result.kind === 'made')
    return `The old key is still active. Generated a new key:
  ${result.vkey}

1. Keep a copy of ${result.path} in a safe place: the log cannot sign without it.
2. Copy the file next to the log key of every other node, with mode 0600.
3. Run the same command again.`;
  const { vkey, version, lacking } = result;
  const waiting =
    lacking.length === 0
      ? ''
      : `\nThe node reports that these nodes cannot sign until they have the key file: ${lacking.join(', ')}`;
  return `The log has a new key, recorded in event ${version}. qed clients and agents switch automatically.
Distribute this vkey to all other verifiers:
  ${vkey}${waiting}`;
}

export const addRotate = commandAdder(rotate);
