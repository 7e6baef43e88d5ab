// qed client get: shows the signed snapshot of a version, or the newest one.
import { formatSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { type Command } from '../cli/command.ts';
import { connect, connectionOptions, readOptions } from './connect.ts';
import { digestFields, verboseOption, printResult } from './print.ts';
import { readVersion } from './event-flags.ts';
import { checkSavePaths, saveProof, saveOption } from './save-proof.ts';

const options = {
  version: {
    type: 'number',
    describe: 'The snapshot of the batch that covers this version',
    defaultDescription: 'the latest',
  },
  ...saveOption,
  ...readOptions,
  ...verboseOption,
  ...connectionOptions,
} as const;

export const get: Command<typeof options> = {
  command: 'get',
  describe: 'Get a signed snapshot',
  options,
  examples: [
    ['$0 client get --version 3', 'the first snapshot that covers version 3'],
    ['$0 client get --save head.json', 'keep the newest one'],
  ],
  async run(flags, context) {
    checkSavePaths(flags);
    const version = readVersion(flags.version, '--version');
    const { client } = await connect(flags, context);
    const found = await client.snapshot(version);
    const { verified, verdict, snapshot } = found;
    const json = { verified, verdict, signedSnapshot: formatSignedSnapshot(found) };
    const summary = `snapshot of the batch that contains version ${version ?? snapshot.version}`;
    printResult(json, { Version: snapshot.version, ...digestFields(snapshot) }, summary, flags, context);
    if (flags.save !== undefined) await saveProof(flags.save, await found.save(), context);
  },
};
