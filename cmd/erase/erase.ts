// qed erase: removes payloads from every node and the archive. Their digests and proofs remain.
import { type InferredOptionTypes } from 'yargs';
import { byIndex } from '../../src/core/verify/index-reliance.ts';
import { print, type Command } from '../cli/command.ts';
import { apiOptions, EXIT_CODES_HELP } from '../cli/admin.ts';
import { readSeconds, splitList, usage, listOption } from '../cli/flags.ts';
import { readQuery } from '../cli/query-flags.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { isLoopbackUrl } from '../../src/core/base/address.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { checkFromError, decideVerdict, VERDICT_EXIT_CODES } from '../../src/core/base/verdict.ts';
import { decodeDecimal } from '../../src/core/crypto/encoding.ts';
import { type Send } from '../../src/client/admin/change.ts';
import { openSession, type Client } from '../../src/client/client.ts';
import { type ErasurePreview, type ErasureResult } from '../../src/client/erasure/api.ts';
import { previewErasure } from '../../src/client/erasure/erasure.ts';
import { hasSalt } from '../../src/client/erasure/guessable.ts';
import { type NearMisses } from '../../src/client/erasure/near-misses.ts';
import { mergeRanges, rangesOf, type Ranges } from '../../src/client/erasure/ranges.ts';
import {
  describeLocked,
  firstWait,
  followPurge,
  isSameErasure,
  requestErasure,
  STALL_SECONDS,
  type WaitOptions,
} from '../../src/client/erasure/requests.ts';
import { checkReason, readSelection } from '../../src/client/erasure/selection.ts';
import { tenantOrAll } from '../../src/client/read-scope.ts';
import { tenantName, type TenantOption } from '../../src/core/verify/live/session.ts';
import { readWholeCredential } from '../../src/client/tenants.ts';
import { readCredential } from '../../src/core/verify/live/bound-credential.ts';
import { countVersions, erasureEvent } from '../../src/core/protocol/system-events/erasure.ts';
import {
  confirm,
  describeGuessable,
  describeNearMisses,
  describePlan,
  describeTenantMentions,
  showProgress,
} from './preview.ts';
import { interruption, type ProcessContext } from '../cli/process-context.ts';
import { changeOptions, connectionFlagsOf, submitChange } from '../client/admin-change.ts';
import { apiRequest } from '../client/admin-request.ts';
import { connect, givenTrust } from '../client/connect.ts';
import { counted, visible } from '../client/print-events.ts';
import { checkSavePaths, saveProofParts } from '../client/save-proof.ts';
import { wrap } from '../cli/text-width.ts';
import { SUMMARIES } from '../cli/summaries.ts';

const options = {
  version: { ...listOption, describe: 'Versions and ranges, repeated or comma-separated, such as 17,20-25' },
  query: {
    type: 'string',
    describe: 'Erase the matches of qed search --strict, or with * a tenant; not logged',
  },
  yes: { type: 'boolean', default: false, describe: 'With --query: do not ask for confirmation' },
  'dry-run': { type: 'boolean', default: false, describe: 'With --query: only show the preview' },
  quick: {
    type: 'boolean',
    describe:
      'With --query: let the node select, without a scan; it could omit a match. --no-quick scans even for one tenant',
  },
  save: { type: 'string', describe: 'With --query: file for a proof of the erasures with this reason' },
  tenant: {
    type: 'string',
    describe: 'Tenant of the events',
    defaultDescription: 'all tenants with --query, else the default tenant',
  },
  wait: {
    type: 'string',
    describe: 'Seconds to wait for the archive, if the log has one',
    defaultDescription: 'as long as its purge advances',
  },
  reason: {
    type: 'string',
    demandOption: true,
    describe: 'Reason; logged permanently, so it must not contain the erased data',
  },
  ...changeOptions,
  'api-key': {
    ...apiOptions['api-key'],
    describe: 'API key with the scopes erase and read; prefer QED_API_KEY',
  },
} as const;

const PREFIXES = { failed: 'Failed', incomplete: 'Incomplete', partial: 'Not checked' } as const;

type Flags = InferredOptionTypes<typeof options>;

export const eraseCommand: Command<typeof options> = {
  command: 'erase',
  describe: SUMMARIES.erase,
  options,
  epilogue: EXIT_CODES_HELP,
  examples: [
    [
      '$0 erase --version 17 --reason "request 2026-31 of the data subject" -k "$KEY"',
      'erase payload 17 and log the reason',
    ],
    ['$0 erase --query alice@acme.example --reason "request 2026-32"', 'erase a person in all tenants'],
  ],
  async run(flags, context) {
    const { version, query } = flags;
    readWaitSeconds(flags);
    if (query !== undefined && version === undefined) return eraseByQuery(flags, query.trim(), context);
    if (version === undefined || query !== undefined) throw usage('specify either --version or --query');
    if (flags['dry-run'] || flags.quick !== undefined || flags.save !== undefined)
      throw usage('--dry-run, --quick and --save require --query');
    return eraseByVersion(flags, readRanges(version), context);
  },
};

async function eraseByVersion(flags: Flags, ranges: Ranges, context: ProcessContext): Promise<void> {
  const { secret, tenant } = readCredential(flags['api-key'], flags.tenant);
  const owner = tenantName(tenant) ?? 'the default tenant';
  const { client: reader } = await connect(
    { ...connectionFlagsOf(flags), 'api-key': secret, tenant: undefined },
    context,
  );
  await checkAddress(reader, flags, context);
  if (flags.verify && (await hasNoEvent(reader, tenant, ranges)))
    throw usage(`${owner} has no client event in versions ${formatRanges(ranges)}`, {
      hint: `No erasure was logged. To see the tenants of the events, run qed search --since ${ranges[0]![0]} --until ${ranges.at(-1)![1]}, then pass --tenant.`,
    });
  const guessable = tenantName(tenant) === undefined ? await countGuessable(reader, ranges) : 0;
  const control = controlOf(flags, context);
  const body = { ranges, reason: flags.reason, tenant: tenantName(tenant), wait: firstWait(control) };
  const { json, text, exitCode } = await submitChange(connectionFlagsOf(flags), context, {
    type: erasureEvent,
    tenant,
    client: reader,
    origin: (client) => originOfVersions(flags, client),
    send: (submit) =>
      control.signal.aborted ? Promise.reject(nothingErased()) : requestErasure(submit, body),
    matches: (logged, { ignored }, client) =>
      isSameErasure(logged, body) && areErased(client, tenant, ranges, ignored),
  });
  const { version, ignored } = json;
  const node = { now: context.now, sleep: context.network?.sleep ?? sleep, send: senderOf(flags, context) };
  const archive = await followPurge(node, { since: version, version }, json, control);
  const { archived, revertible, purge, outage, locked, oldData } = archive;
  const named = countVersions(ranges);
  const lines = [
    `Erased ${named - ignored.length} of ${named} payloads (versions ${formatRanges(ranges)}), as recorded in event ${version}.`,
  ];
  if (ignored.length < named)
    lines.push(
      'Nodes remove them within seconds, or when they return. Exports and other copies are not affected.',
      ...describeGuessable(guessable),
    );
  if (ignored.length > 0) {
    lines.push(
      `Incomplete: versions ${formatRanges(rangesOf(ignored))} were not erased: they are not stored client events of ${owner}. Check --tenant.`,
    );
    context.exit(EXIT_INCOMPLETE);
  }
  if (archived !== null) lines.push(archiveLine(archive, control));
  if (locked) lines.push(`Incomplete: ${describeLocked(locked)}.`);
  lines.push(...describeOldData(oldData));
  if (archived === false || locked) context.exit(EXIT_INCOMPLETE);
  if (exitCode !== 0) context.exit(exitCode);
  print(
    context,
    flags.json,
    { ...json, archived, revertible, purge, outage, locked, oldData, guessable },
    [...lines, text].join('\n'),
  );
}

/** The public address serves everything that a preview needs, but not the erasure after it. */
async function checkAddress(client: Client, flags: Flags, context: ProcessContext): Promise<void> {
  const { origin, nodeId } = await client.info();
  // The public address describes the log, but not the node.
  if (origin === '' || nodeId !== '') return;
  const problem = "the endpoint is the log's public address, which does not accept erasures";
  const hint =
    "Set --endpoint or QED_ENDPOINT to a node's private address, by default port 8800, and use an API key with the scopes erase and read.";
  if (!flags['dry-run']) throw usage(`cannot erase: ${problem}`, { hint });
  context.err(wrap(`Only a preview is possible: ${problem}. ${hint}`));
}

/**
 * An erasure is permanent even if it erases nothing. Only a proven absence prevents it: a key
 * without the scope read, an outage of the witnesses or a damaged segment does not.
 */
async function hasNoEvent(
  client: Client,
  tenant: TenantOption | undefined,
  ranges: Ranges,
): Promise<boolean> {
  try {
    for (const [from, to] of ranges)
      for await (const _ of client.findByLabel([], {
        tenant: tenant ?? null,
        from,
        to,
        limit: 1,
        digestsOnly: true,
      }))
        return false;
    return true;
  } catch (error) {
    if (!(error instanceof QedError) || error.kind === 'verification' || error.code === 'unreachable')
      throw error;
    return false;
  }
}

/** The unsalted events of the default tenant, or null: failing to read them prevents no erasure. */
async function countGuessable(client: Client, ranges: Ranges): Promise<number | null> {
  let count = 0;
  try {
    for (const [from, to] of ranges)
      for await (const { payload } of client.findByLabel([], { tenant: null, from, to }))
        if (payload && !hasSalt(payload)) count++;
    return count;
  } catch (error) {
    if (error instanceof QedError) return null;
    throw error;
  }
}

/** Never the standby origin, because a recovery reuses the versions that it has lost. */
async function originOfVersions(flags: Flags, client: Client): Promise<string> {
  const connection = connectionFlagsOf(flags);
  const trust = client.trust ?? givenTrust(connection);
  if (trust) return trust.log.name;
  if (connection.endpoint.every(isLoopbackUrl)) return (await client.info()).origin;
  throw usage('--version requires --trust, which names the origin of the versions');
}

/** An erasure may name versions that it does not apply to, so its event alone proves too little. */
async function areErased(
  client: Client,
  tenant: TenantOption | undefined,
  ranges: Ranges,
  ignored: readonly number[],
): Promise<boolean> {
  const skipped = new Set(ignored);
  const claimed = ranges
    .flatMap(([first, last]) => Array.from({ length: last - first + 1 }, (_, at) => first + at))
    .filter((version) => !skipped.has(version));
  let erased = 0;
  for (const [from, to] of rangesOf(claimed))
    for await (const { payloadStatus } of client.list({ ...tenantOrAll(tenant), from, to }))
      if (payloadStatus === 'erased') erased++;
  return erased === claimed.length;
}

async function eraseByQuery(flags: Flags, text: string, context: ProcessContext): Promise<void> {
  const { secret, tenant } = readWholeCredential(flags['api-key'], flags.tenant);
  // Mistakes are reported before connecting, and also in a dry run.
  if (text !== '*' || tenant === undefined) readQuery(text);
  checkReason(flags.reason, readSelection(text, tenant !== undefined), tenantName(tenant));
  if (!flags.verify) throw usage('--no-verify cannot be combined with --query');
  checkSavePaths(flags);
  const connection = { ...connectionFlagsOf(flags), 'api-key': secret, tenant: undefined };
  const { client, clientOptions } = await connect(connection, context);
  await checkAddress(client, flags, context);
  const session = openSession(clientOptions);
  const { quick } = flags;
  const scope = {
    ...tenantOrAll(tenant),
    quick,
    scan: quick === false,
    onProgress: showProgress(context, !quick),
  };
  const preview = await previewErasure(session, text, scope, senderOf(flags, context));
  if (flags['dry-run']) {
    printPlan(preview, flags, context);
    return;
  }
  context.err(describePlan(preview));
  if (preview.erasable > 0 && !flags.yes) await confirm(preview, context);
  const control = controlOf(flags, context);
  const { save, ...result } = await preview
    .run({ reason: flags.reason, ...control })
    .catch((error: unknown) => {
      // A run that has begun to erase returns its result instead.
      throw error === control.signal.reason ? nothingErased() : error;
    });
  const checks = [...result.verdict.checks];
  if (flags.save !== undefined) {
    // The erasure is permanent, so its result is printed even if the proof cannot be saved.
    await saveProofParts(flags.save, untilAborted(save(), control.signal)).then(
      () => context.err(`Saved the proof to ${flags.save}`),
      (error: unknown) => checks.push(checkFromError('proof', error)),
    );
  }
  const verdict = { ...result.verdict, ...decideVerdict(['search'], checks) };
  printResult({ ...result, verdict }, preview.nearMisses, { ...control, json: flags.json }, context);
}

/** From this call on, Ctrl-C lets the request in flight end, so that its result can be printed. */
function controlOf(flags: Flags, context: ProcessContext): WaitOptions & { readonly signal: AbortSignal } {
  const signal = interruption(context, 'the command was interrupted');
  signal.addEventListener('abort', () =>
    context.err('Stopping after the current request. Press Ctrl-C again to exit without its result.'),
  );
  return { waitSeconds: readWaitSeconds(flags), signal, onProgress: showProgress(context, false) };
}

const nothingErased = () => new QedError('busy', 'nothing was erased: the command was interrupted');

async function* untilAborted(proof: AsyncIterable<string>, signal: AbortSignal): AsyncGenerator<string> {
  try {
    for await (const part of proof) {
      signal.throwIfAborted();
      yield part;
    }
  } catch (error) {
    throw signal.aborted ? new QedError('busy', 'no proof was saved; repeat the command to get one') : error;
  }
}

function senderOf(flags: Flags, context: ProcessContext): Send {
  return (request) => apiRequest(connectionFlagsOf(flags), context, request);
}

function nearMissesJson({ spared: { count, versions }, elsewhere, byText, identifiers, notes }: NearMisses) {
  return {
    spared: { count, versions },
    elsewhere: elsewhere && {
      count: elsewhere.count,
      versions: elsewhere.versions,
      query: elsewhere.query,
      isComplete: elsewhere.isComplete,
    },
    byText: byText.map(({ samples: _, ...found }) => found),
    nearMisses: identifiers,
    notes,
  };
}

function printPlan(plan: ErasurePreview, flags: Flags, context: ProcessContext): void {
  const json = {
    matches: plan.matches,
    strategy: plan.status.strategy,
    reliesOnIndex: plan.status.verdict.reliesOnIndex,
    erasable: plan.erasable,
    versions: Array.from(plan.versions, ([tenant = null, versions]) => ({
      tenant,
      ranges: rangesOf(versions),
    })),
    actors: plan.actors,
    blocked: Object.fromEntries(plan.blocked),
    indexedFields: [...plan.indexedFields],
    tenantMentions: plan.tenantMentions,
    ...nearMissesJson(plan.nearMisses),
  };
  print(
    context,
    flags.json,
    json,
    [describePlan(plan), ...describeTenantMentions(plan.tenantMentions)].join('\n'),
  );
  if (plan.blocked.size > 0) context.exit(EXIT_INCOMPLETE);
}

function printResult(
  result: Omit<ErasureResult, 'save'>,
  nearMisses: NearMisses,
  settings: WaitOptions & Pick<Flags, 'json'>,
  context: ProcessContext,
): void {
  const { erased, erasures, archived, verdict } = result;
  const verified = verdict.status === 'verified';
  const recorded = erasures.length > 0 ? ` (erasure events: ${formatRanges(rangesOf(erasures))})` : '';
  const lines = [`Erased ${counted(erased, 'payload')}${recorded}.`, ...describeGuessable(result.guessable)];
  for (const { status, message } of verdict.checks)
    if (status !== 'verified') lines.push(`${PREFIXES[status]}: ${message}.`);
  if (verdict.status === 'partial')
    lines.push(
      'PARTIAL: the listed payloads are proven to be erased, but others may match.',
      'To prove that none remains, repeat the command without --quick.',
    );
  if (verified)
    lines.push(
      wrap(
        `${byIndex(`Verified: the log serves no payload that matches the query${nearMisses.spared.count > 0 ? ' strictly' : ''}`, verdict)}.`,
      ),
    );
  if (archived !== null) lines.push(archiveLine(result, settings, erasures.length === 0));
  lines.push(...describeOldData(result.oldData));
  print(
    context,
    settings.json,
    { ...result, verified, ...nearMissesJson(nearMisses) },
    [...lines, ...describeNearMisses(nearMisses), ...describeTenantMentions(result.tenantMentions)].join(
      '\n',
    ),
  );
  context.exit(VERDICT_EXIT_CODES[verdict.status]);
}

function describeOldData(folders: readonly string[] = []): string[] {
  return folders.map(
    (folder) =>
      `ATTENTION: no erasure reaches ${visible(folder)}, which a recovery has set aside on the node. Delete that folder.`,
  );
}

function archiveLine(
  { archived, revertible, outage }: Partial<Pick<ErasureResult, 'archived' | 'revertible' | 'outage'>>,
  { waitSeconds, signal }: WaitOptions,
  isEarlier = false,
): string {
  if (archived === undefined) return 'No erasure was logged, so the archive was not checked.';
  if (archived)
    return `Not verified: the node reports that ${isEarlier ? 'every earlier' : 'the'} erasure is in the archive.`;
  const subject = isEarlier ? 'the latest earlier erasure' : 'the erasure';
  if (revertible === true)
    return `Incomplete: ${subject} has not reached the archive, so a restore could undo it. Run qed status.`;
  const failure = signal?.aborted ? 'the wait was interrupted' : outage && visible(outage);
  if (revertible === undefined)
    return `Incomplete: it is unknown whether ${subject} has reached the archive: ${failure ?? 'the node cannot read the archive'}. To find out, run qed status, and then repeat the command.`;
  const delay =
    waitSeconds === undefined
      ? `has not advanced for ${STALL_SECONDS} s`
      : `did not end within ${waitSeconds} s`;
  return `Incomplete: the archive has ${subject}, so a restore applies it, but may still have the payloads: ${failure ?? `its purge ${delay}`}. Run qed status, or repeat the command later.`;
}

function formatRanges(ranges: Ranges): string {
  return ranges.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(', ');
}

function readRanges(given: readonly string[]): Ranges {
  const ranges = splitList(given).map((text): [number, number] => {
    const [, start = '', end = start] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? [];
    const first = decodeDecimal(start);
    const last = decodeDecimal(end);
    if (first !== undefined && last !== undefined && first <= last) return [first, last];
    throw usage(`--version: ${JSON.stringify(text)} is not a version or a range such as 20-25`);
  });
  return mergeRanges(ranges);
}

function readWaitSeconds({ wait }: Flags): number | undefined {
  return wait === undefined ? undefined : readSeconds(wait, '--wait', 0, 600) / 1000;
}
