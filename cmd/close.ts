// qed close: permanently closes a log.
import { parseList } from '../src/protocol/proofs/list-proof.ts';
import { formatVkey } from '../src/crypto/vkey.ts';
import { commandAdder, type Command } from './cli/command.ts';
import { readVkey, usage } from './cli/flags.ts';
import { mgmtRequest, mgmtOptions, printUnverified, withExitCodes } from './cli/admin.ts';

const options = {
  origin: {
    type: 'string',
    demandOption: true,
    describe: 'Name of the log, so that no other one is closed by mistake',
  },
  successor: { type: 'string', describe: 'Verifier key or key file of the successor log' },
  final: { type: 'boolean', default: false, describe: 'Close without a successor' },
  ...mgmtOptions,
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
    const json = await mgmtRequest(flags, context, '/close', { origin, successor });
    const { snapshot } = parseList(json).signedSnapshot;
    const lines = [
      `${origin} is closed with ${snapshot.version + 1} entries, since ${new Date(snapshot.time).toISOString()}.`,
      successor === null ? 'It has no successor.' : `Its successor is ${successor}`,
    ];
    printUnverified(context, flags.json, json, lines.join('\n'));
  },
};

export const addClose = commandAdder(close);
