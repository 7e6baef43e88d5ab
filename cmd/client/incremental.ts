// qed client incremental: proves that the log only grew between two versions.
import { formatIncremental, formatSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { type Incremental } from '../../src/client/proof-requests.ts';
import { type Command } from '../cli/command.ts';
import { usage } from '../cli/flags.ts';
import { connect, connectionOptions, readOptions } from './connect.ts';
import { verboseOption, printResult } from './print.ts';
import { readVersion } from './event-flags.ts';
import { checkSavePaths, saveProof, saveOption } from './save-proof.ts';

const options = {
  start: { type: 'number', demandOption: true, describe: 'The earlier version' },
  end: { type: 'number', demandOption: true, describe: 'The later version' },
  ...saveOption,
  ...readOptions,
  ...verboseOption,
  ...connectionOptions,
} as const;

export const incremental: Command<typeof options> = {
  command: 'incremental',
  describe: 'Prove that the log only grew between two versions',
  options,
  examples: [['$0 client incremental --start 0 --end 3 --verify', 'nothing was changed in between']],
  async run(flags, context) {
    checkSavePaths(flags);
    const start = readVersion(flags.start, '--start') ?? 0;
    const end = readVersion(flags.end, '--end') ?? 0;
    if (start > end) throw usage(`--start ${start} is greater than --end ${end}`);
    const { client } = await connect(flags, context);
    const found = await client.incremental(start, end);
    const fields = { 'Start version': found.start, 'End version': found.end };
    const summary = `consistency of the snapshots that cover versions ${start} and ${end}`;
    printResult(incrementalJson(found), fields, summary, flags, context);
    if (flags.save !== undefined) await saveProof(flags.save, await found.save(), context);
  },
};

function incrementalJson({ start, end, proof, signedSnapshots, verified, verdict }: Incremental) {
  const snapshots = signedSnapshots && {
    start: formatSignedSnapshot(signedSnapshots.start),
    end: formatSignedSnapshot(signedSnapshots.end),
  };
  return { start, end, verified, verdict, incremental: formatIncremental(proof), signedSnapshots: snapshots };
}
