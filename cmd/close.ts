// qed close: permanently closes a log.
import { fieldsOf } from '../src/base/json.ts';
import { type Client } from '../src/client/client.ts';
import { parseList } from '../src/protocol/proofs/list-proof.ts';
import { openEnd, isSameEnd } from '../src/protocol/proofs/succession.ts';
import { formatVkey } from '../src/crypto/vkey.ts';
import { commandAdder, type Command } from './cli/command.ts';
import { readVkey, usage } from './cli/flags.ts';
import { mgmtRequest, withExitCodes } from './cli/admin.ts';
import { confirmableOptions, connectToConfirm, printConfirmed } from './client/admin-change.ts';

const options = {
  origin: {
    type: 'string',
    demandOption: true,
    describe: 'Name of the log, so that no other one is closed by mistake',
  },
  successor: { type: 'string', describe: 'Verifier key or key file of the successor log' },
  final: { type: 'boolean', default: false, describe: 'Close without a successor' },
  ...confirmableOptions,
} as const;

const close: Command<typeof options> = {
  command: 'close',
  describe: 'Close a log permanently and designate its successor',
  options,
  positional: (command) =>
    withExitCodes(command).epilogue(
      "Generate and back up the successor's key first: the successor cannot be created without it. " +
        'A closed log still serves reads.',
    ),
  examples: [
    ['$0 generate keypair --origin example.org/audit-2027 -o 2027.pem', "first generate the successor's key"],
    [
      '$0 close --origin example.org/audit-2026 --successor 2027.pem.pub -k "$KEY"',
      'then: qed successor --help',
    ],
  ],
  async run(flags, context) {
    const { origin, final } = flags;
    if (final === (flags.successor !== undefined)) throw usage('specify either --successor or --final');
    const successor = flags.successor === undefined ? null : formatVkey(readVkey(flags.successor));
    context.hideArguments('qed close');
    const connection = await connectToConfirm(flags, context);
    try {
      const client = connection?.client;
      if (client && client.trust!.log.name !== origin)
        throw usage(`--origin: the trusted key belongs to ${client.trust!.log.name}`);
      const json = await mgmtRequest(flags, context, '/close', { origin, successor });
      const { snapshot } = parseList(json).signedSnapshot;
      const lines = [
        `${origin} is closed with ${snapshot.version + 1} entries, since ${new Date(snapshot.time).toISOString()}.`,
        successor === null ? 'It has no successor.' : `Its successor is ${successor}`,
      ];
      const confirm = client && (() => findClosing(client, json, successor));
      const report = { json, text: lines.join('\n'), confirmed: Object.keys(fieldsOf(json)) };
      await printConfirmed(context, flags.json, report, confirm);
    } finally {
      await connection?.close();
    }
  },
};

/** A log closes only once, so an earlier identical closing is as good. */
async function findClosing(client: Client, reported: unknown, successor: string | null) {
  // Follows key rotations, and waits for a lagging node and for the quorum.
  await client.snapshot(undefined, { linearizable: true });
  const end = await client.end();
  if (!end || (end.successor ? formatVkey(end.successor) : null) !== successor) return undefined;
  return isSameEnd(end, openEnd(reported, client.trust!.log)) ? end.size - 1 : undefined;
}

export const addClose = commandAdder(close);
