// qed add: adds one event, and verifies its receipt.
import { formatSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { QedError, usage } from '../../src/core/base/errors.ts';
import { type Command } from '../cli/command.ts';
import { connect, connectionOptions, sendOptions, tenantOptions } from './connect.ts';
import { digestFields, verboseOption, printResult } from './print.ts';
import { eventOptions, readEvent } from './event-flags.ts';
import { checkSavePaths, saveMembership, saveOptions, wantsProof, saveProof } from './save-proof.ts';
import { listOption } from '../cli/flags.ts';
import { SUMMARIES } from '../cli/summaries.ts';

const options = {
  text: { type: 'string', describe: 'The event; otherwise --event, --file or standard input' },
  ...eventOptions,
  label: { ...listOption, describe: 'Label for the event; may be repeated' },
  ...saveOptions,
  'save-receipt': {
    type: 'string',
    describe: 'File to save the receipt to, which also proves labels and writer',
  },
  ...sendOptions,
  ...verboseOption,
  ...connectionOptions,
  ...tenantOptions,
  'idempotency-key': {
    type: 'string',
    describe: 'Up to 200 bytes; retries with the same key within ten minutes are logged only once',
    defaultDescription: 'a random one',
  },
} as const;

export const add: Command<typeof options> = {
  command: 'add [text]',
  describe: SUMMARIES.add,
  options,
  examples: [
    ['$0 add "event 0" -k "$KEY"', 'add a text'],
    ['$0 add --file report.pdf --save report.qed.json', 'add a document and keep the proof'],
    ['git log -1 | $0 add', 'read from a pipe'],
    [
      `$0 add '{"paid":10}' --label user:alice --label account:42`,
      'add an object that qed search finds by its labels',
    ],
  ],
  async run(flags, context) {
    checkSavePaths(flags);
    if (flags.text !== undefined && flags.event !== undefined)
      throw usage('give the text or --event, not both');
    const source = { ...flags, event: flags.text ?? flags.event };
    const event = await readEvent(source, context);
    const { client } = await connect(flags, context, { sendPayloads: flags['send-payloads'] });
    const added = await client.add(event, {
      labels: flags.label,
      idempotencyKey: flags['idempotency-key'],
    });
    const { eventDigest, version, signedSnapshot, verified, verdict } = added;
    const { snapshot } = signedSnapshot;
    const json = {
      eventDigest: encodeHex(eventDigest),
      version,
      writer: added.writer,
      verified,
      verdict,
      signedSnapshot: formatSignedSnapshot(signedSnapshot),
    };
    const fields = { Version: version, ...(flags.verbose && digestFields({ ...snapshot, eventDigest })) };
    printResult(json, fields, 'receipt for 1 event', flags, context);
    if (flags['save-receipt'] !== undefined)
      await saveProof(flags['save-receipt'], await added.save(), context);
    if (!wantsProof(flags)) return;
    const found = await client
      .membership({ payload: event }, { tenant: client.tenant ?? null })
      .catch(explainMissingProof);
    if ((found.version ?? Infinity) > version)
      throw new QedError(
        'hyper-mismatch',
        `the log proves that the event is absent at version ${version}, which contradicts its receipt`,
        { hint: 'Do not add it again. Run qed audit to get evidence.' },
      );
    await saveMembership(flags, found, context);
  },
};

function explainMissingProof(cause: unknown): never {
  if (!(cause instanceof QedError) || cause.code !== 'forbidden') throw cause;
  throw new QedError(cause.code, `the event was added, but its proof was not saved: ${cause.message}`, {
    hint: 'Do not add it again. Run qed client membership --save with a read key. --save-receipt needs none.',
    cause,
  });
}
