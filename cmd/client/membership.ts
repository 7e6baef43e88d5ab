// qed client membership: proves whether an event is in the log, and since which version.
import { formatMembership } from '../../src/core/protocol/proofs/proof.ts';
import { hasPassed, type VerdictStatus } from '../../src/core/base/verdict.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { type Membership } from '../../src/client/membership.ts';
import { tenantName } from '../../src/core/verify/live/session.ts';
import { byIndex } from '../../src/core/verify/index-reliance.ts';
import { type Command } from '../cli/command.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { connect, connectionOptions, readOptions, tenantOptions } from './connect.ts';
import { verboseOption, printResult } from './print.ts';
import { queryOptions, readEventDigest, readVersion } from './event-flags.ts';
import { checkSavePaths, saveMembership, saveOptions } from './save-proof.ts';

export const mustExistOption = {
  'must-exist': {
    type: 'boolean',
    default: false,
    describe: 'Exit with 2 if the event is not in the log; by default, a proof of absence exits with 0',
  },
} as const;

export const ABSENCE_HELP =
  'Exit code 0 means that the answer is proven, even if the answer is "Exists: false".\n' +
  'In a script that needs the event to be in the log, add --must-exist.';

const options = {
  ...queryOptions,
  ...mustExistOption,
  version: {
    type: 'number',
    describe: 'Query the log as of this version',
    defaultDescription: 'the latest',
  },
  ...saveOptions,
  ...readOptions,
  ...verboseOption,
  ...connectionOptions,
  ...tenantOptions,
} as const;

export const membership: Command<typeof options> = {
  command: 'membership',
  describe: 'Prove that an event is in the log, or that it is not',
  options,
  epilogue: ABSENCE_HELP,
  examples: [
    ['$0 client membership --event "event 0" --verify', 'is it there now?'],
    ['$0 client membership --event "event 0" --version 3', 'was it there at version 3?'],
    ['$0 client membership --file report.pdf --save report.qed.json', 'keep the proof'],
  ],
  async run(flags, context) {
    checkSavePaths(flags);
    const eventDigest = await readEventDigest(flags, context);
    const version = readVersion(flags.version, '--version');
    const { client } = await connect(flags, context);
    const orBlinded = flags['event-digest'] !== undefined;
    const found = await client.membership(
      { eventDigest, orBlinded, version },
      { tenant: client.tenant ?? null },
    );
    // Each tenant logs a payload under another digest, so absence says nothing about the others.
    const tenant = tenantName(client.tenant);
    const scope = tenant === undefined ? 'the default tenant' : `tenant ${JSON.stringify(tenant)}`;
    const asOf = `as of version ${found.queryVersion}`;
    const summary = found.exists
      ? `proof of membership ${asOf}`
      : byIndex(`absence from ${scope} ${asOf}`, found.verdict);
    printResult(membershipJson(found), membershipFields(found, flags.verbose), summary, flags, context);
    if (flags['must-exist'] && !found.exists) rejectAbsence(found.verdict.status, context);
    await saveMembership(flags, found, context);
  },
};

/** Applies --must-exist. The exit code is not 1, which would accuse an honest log. */
export function rejectAbsence(status: VerdictStatus, context: ProcessContext): void {
  if (status === 'failed') return;
  if (hasPassed(status)) context.err('The event is absent, but --must-exist was given.');
  context.exit(EXIT_INCOMPLETE);
}

function membershipJson(found: Membership) {
  const { exists, version, queryVersion, verified, verdict, eventDigest } = found;
  const membership = formatMembership(found);
  return {
    exists,
    version,
    queryVersion,
    verified,
    verdict,
    eventDigest: encodeHex(eventDigest),
    membership,
  };
}

function membershipFields(found: Membership, isVerbose: boolean): object {
  const { exists, version, queryVersion } = found;
  const details = {
    CurrentVersion: found.signedSnapshot.snapshot.version,
    QueryVersion: queryVersion,
    KeyDigest: encodeHex(found.eventDigest),
  };
  return { Exists: exists, ...(version !== null && { ActualVersion: version }), ...(isVerbose && details) };
}
