// qed archive repair: asks a running node to check and repair its files and its archive.
import { resolve } from 'node:path';
import { describeVersions } from '../../src/core/base/describe-versions.ts';
import { isErrorCode, QedError } from '../../src/core/base/errors.ts';
import { get, postJson } from '../../src/core/verify/live/caller.ts';
import { type ApiRequest } from '../../src/client/transport/request-retry.ts';
import { repairStatus } from '../../src/server/api/node-status.ts';
import { mgmtOptions, parseResponse, printUnverified, EXIT_CODES_HELP } from '../cli/admin.ts';
import { type Command } from '../cli/command.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { usage } from '../cli/flags.ts';
import { mgmtTarget, sendAdminRequest, uncheckedMgmtTarget, waitForStart } from '../client/admin-request.ts';
import { describeGaps } from '../../src/server/storage/sealed/gaps.ts';

const options = {
  from: { type: 'string', describe: 'A backup that the node can read: a directory or s3://bucket/prefix' },
  'accept-data-loss': {
    type: 'boolean',
    default: false,
    describe: 'Give up the events that have no intact copy, and the archive if its location is empty',
  },
  ...mgmtOptions,
  'mgmt-endpoint': { ...mgmtOptions['mgmt-endpoint'], describe: 'Management address of the node' },
} as const;

const TAMPERING_ADVICE =
  'Keep the log of the node, and find out who did that: see docs/reference/alerts.md#qeddataedited.';

const POLL = { ...get('/repair'), waitMs: 1_000 };

export const repair: Command<typeof options> = {
  command: 'repair',
  describe: "Check and repair a running node's files and its archive",
  options,
  epilogue:
    'The node uses whatever verifies: its files, its peers, listed objects, their old versions and the backup. ' +
    'It replaces a missing, corrupt or outdated manifest, and never restores erased or expired payloads. ' +
    'A follower checks only its own files. If the log has an archive, the command then exits with 2, and names the leader, which checks the archive. ' +
    'The command waits for a node that is starting, or is moving its archive. ' +
    'The repair continues if you interrupt this command.\n' +
    EXIT_CODES_HELP,
  examples: [['$0 archive repair --from s3://backups/audit', 'fill gaps from a backup']],
  async run(flags, context) {
    if (uncheckedMgmtTarget(flags).endpoints.length > 1)
      throw usage('--mgmt-endpoint must be the address of one node');
    await waitForStart(flags, context);
    const target = await mgmtTarget(flags, context);
    const send = async (request: ApiRequest) =>
      parseResponse(repairStatus, await sendAdminRequest(target, flags, context, request));
    const from = flags.from === undefined || flags.from.includes('://') ? flags.from : resolve(flags.from);
    let job = await send(postJson('/repair', { from, acceptDataLoss: flags['accept-data-loss'] }));
    for (const { id } = job; !job.isDone;) {
      job = await send(POLL);
      context.progress(job.checked, job.total, 'segments');
      if (job.id !== id) throw new QedError('busy', 'another repair has started; see the log of the node');
    }
    const { error, checked, repaired, checkpoints, lost, gaps, incomplete } = job;
    const { isManifestRebuilt, isArchiveCreated, tampered, archiveLeftTo } = job;
    const findings = tampered.map(
      ({ name, first, end, tampering }) =>
        `ATTENTION: someone has ${tampering} ${name} (${describeVersions(first, end - 1)}).`,
    );
    if (findings.length > 0) findings.push(TAMPERING_ADVICE);
    if (error) for (const line of findings) context.err(line);
    if (error)
      throw new QedError(
        isErrorCode(error.code) ? error.code : 'server-failed',
        error.message,
        error.hint === undefined ? {} : { hint: error.hint },
      );
    const lines = [`Segments checked: ${checked}. Repaired: ${repaired}.`, ...findings];
    if (isArchiveCreated)
      lines.push(
        'ATTENTION: the location was empty, so this is a new archive. Erasures no longer reach the old archive: delete it once a rehearsed recovery from the new archive has found no loss.',
      );
    else if (isManifestRebuilt) lines.push('The manifest was rebuilt.');
    if (checkpoints > 0) lines.push(`Corrupt checkpoints replaced: ${checkpoints}.`);
    if (gaps.length > 0) lines.push(`ATTENTION: ${describeGaps(gaps)}. The loss was accepted.`);
    if (incomplete.length > 0)
      lines.push(`ATTENTION: some payloads of ${describeGaps(incomplete)}. The loss was accepted.`);
    if (lost > 0) lines.push(`ATTENTION: events without an intact copy: ${lost}. Audits will be incomplete.`);
    if (lost > 0 && isManifestRebuilt)
      lines.push(
        'Check --archive: if the location is wrong, correct it and repeat the repair to get those events back.',
      );
    if (archiveLeftTo !== undefined)
      lines.push(
        `Not checked: the archive, which only the leader can check. Repeat the command with --mgmt-endpoint ${archiveLeftTo}.`,
      );
    printUnverified(
      context,
      flags.json,
      {
        checked,
        repaired,
        checkpoints,
        lost,
        gaps,
        incomplete,
        isManifestRebuilt,
        isArchiveCreated,
        tampered,
        archiveLeftTo,
      },
      lines.join('\n'),
    );
    if (archiveLeftTo !== undefined) context.exit(EXIT_INCOMPLETE);
  },
};
