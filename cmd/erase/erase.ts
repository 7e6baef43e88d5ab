// qed erase: removes payloads from every node and the archive. Their digests and proofs remain.
import { isDeepStrictEqual } from 'node:util';
import { type InferredOptionTypes } from 'yargs';
import { z } from 'zod';
import { withIndexNote } from '../../src/verify/index-reliance.ts';
import { print, type Command } from '../cli/command.ts';
import { apiOptions, parseResponse, EXIT_CODES_HELP } from '../cli/admin.ts';
import { readSeconds, splitList, usage, listOption } from '../cli/flags.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { isLoopbackUrl } from '../../src/base/address.ts';
import { QedError } from '../../src/base/errors.ts';
import { checkFromError, decideVerdict, VERDICT_EXIT_CODES } from '../../src/base/verdict.ts';
import { decodeDecimal } from '../../src/crypto/encoding.ts';
import { openSession, type Client } from '../../src/client/client.ts';
import { tenantOrAll } from '../../src/client/read-scope.ts';
import { erasureProof } from '../../src/client/search/erasure-proof.ts';
import { get, tenantName, postJson, type TenantOption } from '../../src/client/session.ts';
import { readCredential, readWholeCredential } from '../../src/client/tenants.ts';
import { countVersions, erasureEvent } from '../../src/protocol/system-events/erasure.ts';
import { describeLocked, erasePlanned, planErasure, type Plan, type QueryResult } from './erase-query.ts';
import { describeGuessable, hasSalt } from './guessable.ts';
import { findNearMisses, type NearMisses } from './near-misses.ts';
import { confirm, describeNearMisses, describePlan } from './preview.ts';
import { mergeRanges, rangesOf, type Ranges } from './ranges.ts';
import { writeOutputParts } from '../cli/output-file.ts';
import { readSelection } from './selection.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { changeOptions, connectionFlagsOf, submitChange } from '../client/admin-change.ts';
import { apiRequest } from '../client/admin-request.ts';
import { connect, givenTrust } from '../client/connect.ts';
import { counted } from '../client/print-events.ts';
import { checkReplaceable } from '../client/save-proof.ts';

const options = {
  version: { ...listOption, describe: 'Versions and ranges, repeated or comma-separated, such as 17,20-25' },
  query: {
    type: 'string',
    describe: 'Erase the matches of qed search --strict, or with * a tenant; not logged',
  },
  yes: { type: 'boolean', default: false, describe: 'With --query: do not ask for confirmation' },
  'dry-run': { type: 'boolean', default: false, describe: 'With --query: only show the preview' },
  save: { type: 'string', describe: 'With --query: file for a proof of the erasures with this reason' },
  tenant: {
    type: 'string',
    describe: 'Tenant of the events',
    defaultDescription: 'all tenants with --query, else the default tenant',
  },
  wait: { type: 'number', default: 30, describe: 'Seconds to wait for the archive, if the log has one' },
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

type Flags = InferredOptionTypes<typeof options>;

const DATE_MS_MAX = 8.64e15;

const archiveSchema = z.looseObject({
  archived: z.boolean().nullable(),
  locked: z.object({ objects: z.int(), until: z.int().min(0).max(DATE_MS_MAX).nullable() }).optional(),
});
const responseSchema = archiveSchema.extend({ version: z.int(), ignored: z.array(z.int()) });

export const eraseCommand: Command<typeof options> = {
  command: 'erase',
  describe: 'Erase stored payloads on all nodes; their digests and proofs remain',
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
    readSeconds(flags.wait, '--wait', 0, 600);
    if (query !== undefined && version === undefined) return eraseByQuery(flags, query, context);
    if (version === undefined || query !== undefined) throw usage('specify either --version or --query');
    if (flags['dry-run'] || flags.save !== undefined) throw usage('--dry-run and --save require --query');
    return eraseByVersion(flags, readRanges(version), context);
  },
};

interface Confirmation {
  readonly client?: Client;
  readonly origin?: (client: Client) => Promise<string>;
  /** An additional condition for confirming the erasure. */
  readonly isApplied?: (ignored: readonly number[], client: Client) => Promise<boolean> | boolean;
}

function submitErasure(
  flags: Flags & { readonly since?: number | undefined },
  ranges: Ranges,
  context: ProcessContext,
  { client: reader, origin, isApplied = () => true }: Confirmation,
) {
  const { reason, wait, since } = flags;
  const { tenant } = readCredential(flags['api-key'], flags.tenant);
  const body = { ranges, reason, tenant: tenantName(tenant), wait, since };
  return submitChange(connectionFlagsOf(flags), context, {
    type: erasureEvent,
    client: reader,
    origin,
    tenant,
    send: async (submit) =>
      parseResponse(responseSchema, await submit({ ...postJson('/erasures', body), waitMs: wait * 1000 })),
    matches: (logged, { ignored }, client) =>
      logged.reason === reason && isDeepStrictEqual(logged.ranges, ranges) && isApplied(ignored, client),
  });
}

async function eraseByVersion(flags: Flags, ranges: Ranges, context: ProcessContext): Promise<void> {
  const { secret, tenant } = readCredential(flags['api-key'], flags.tenant);
  const owner = tenantName(tenant) ?? 'the default tenant';
  const { client: reader } = await connect(
    { ...connectionFlagsOf(flags), 'api-key': secret, tenant: undefined },
    context,
  );
  if (flags.verify && (await hasNoEvent(reader, tenant, ranges)))
    throw usage(`${owner} has no client event in versions ${formatRanges(ranges)}`, {
      hint: `No erasure was logged. To see the tenants of the events, run qed search --since ${ranges[0]![0]} --until ${ranges.at(-1)![1]}, then pass --tenant.`,
    });
  const guessable = tenantName(tenant) === undefined ? await countGuessable(reader, ranges) : 0;
  const { json, text, exitCode } = await submitErasure(flags, ranges, context, {
    client: reader,
    origin: (client) => originOfVersions(flags, client),
    isApplied: (ignored, client) => areErased(client, tenant, ranges, ignored),
  });
  const { version, archived, locked, ignored } = json;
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
  if (archived !== null) lines.push(archiveLine(archived, flags));
  if (locked) lines.push(`Incomplete: ${describeLocked(locked)}.`);
  if (archived === false || locked) context.exit(EXIT_INCOMPLETE);
  if (exitCode !== 0) context.exit(exitCode);
  print(context, flags.json, { ...json, guessable }, [...lines, text].join('\n'));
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
      for await (const { event } of client.findByLabel([], { tenant: null, from, to }))
        if (event && !hasSalt(event)) count++;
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
    for await (const { payload } of client.list({ ...tenantOrAll(tenant), from, to }))
      if (payload === 'erased') erased++;
  return erased === claimed.length;
}

async function eraseByQuery(flags: Flags, text: string, context: ProcessContext): Promise<void> {
  const { secret, tenant } = readWholeCredential(flags['api-key'], flags.tenant);
  const query = readSelection(text.trim(), tenant, flags.reason);
  if (!flags.verify) throw usage('--no-verify cannot be combined with --query');
  if (flags.save !== undefined) checkReplaceable(flags.save);
  const { client, clientOptions } = await connect(
    { ...connectionFlagsOf(flags), 'api-key': secret, tenant: undefined },
    context,
  );
  const selection = { client, tenant, query, now: context.now() };
  const plan = await planErasure(selection);
  const nearMisses = await findNearMisses(selection, plan);
  if (flags['dry-run']) {
    printPlan(plan, nearMisses, flags, context);
    return;
  }
  context.err(describePlan(plan, nearMisses));
  if (plan.erasable > 0 && !flags.yes) await confirm(plan, context);
  const result = await erasePlanned(selection, plan, {
    reason: flags.reason,
    async submit(name, ranges, isLast, since) {
      const request = { ...flags, tenant: name, wait: isLast ? flags.wait : 0, since };
      return (await submitErasure(request, ranges, context, { client })).json;
    },
    async awaitArchive(since, version) {
      const wait = Math.ceil(flags.wait);
      const request = {
        ...get(`/erasures/archive?version=${version}&since=${since}&wait=${wait}`),
        waitMs: wait * 1000,
      };
      const connection = { ...connectionFlagsOf(flags), 'api-key': secret, tenant: undefined };
      return parseResponse(archiveSchema, await apiRequest(connection, context, request));
    },
  });
  const checks = [...result.verdict.checks];
  if (flags.save !== undefined) {
    const proof = erasureProof(openSession(clientOptions), tenant, flags.reason, result.erasures);
    // The erasure is permanent, so its result is printed even if the proof cannot be saved.
    await writeOutputParts(flags.save, '--save', proof).then(
      () => context.err(`Saved the proof to ${flags.save}`),
      (error: unknown) => checks.push(checkFromError('proof', error)),
    );
  }
  const verdict = { ...result.verdict, ...decideVerdict(['search'], checks) };
  printResult({ ...result, verdict }, nearMisses, flags, context);
}

function nearMissesJson({ spared: { count, versions }, elsewhere, byText, identifiers }: NearMisses) {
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
  };
}

function printPlan(plan: Plan, nearMisses: NearMisses, flags: Flags, context: ProcessContext): void {
  const json = {
    matches: plan.status.matches,
    erasable: Array.from(plan.versions, ([tenant = null, versions]) => ({
      tenant,
      ranges: rangesOf(versions),
    })),
    blocked: Object.fromEntries(plan.blocked),
    indexedFields: [...plan.indexedFields],
    ...nearMissesJson(nearMisses),
  };
  print(context, flags.json, json, describePlan(plan, nearMisses));
  if (plan.blocked.size > 0) context.exit(EXIT_INCOMPLETE);
}

function printResult(
  result: QueryResult,
  nearMisses: NearMisses,
  flags: Flags,
  context: ProcessContext,
): void {
  const { erased, erasures, archived, verdict } = result;
  const verified = verdict.status === 'verified';
  const recorded = erasures.length > 0 ? ` (erasure events: ${formatRanges(rangesOf(erasures))})` : '';
  const lines = [`Erased ${counted(erased, 'payload')}${recorded}.`, ...describeGuessable(result.guessable)];
  for (const { status, message } of verdict.checks)
    if (status !== 'verified') lines.push(`${status === 'failed' ? 'Failed' : 'Incomplete'}: ${message}.`);
  if (verified)
    lines.push(
      `${withIndexNote(`Verified: the log serves no payload that matches the query${nearMisses.spared.count > 0 ? ' strictly' : ''}`, verdict)}.`,
    );
  if (archived !== null)
    lines.push(archiveLine(archived, flags, erasures.length > 0 ? undefined : 'the latest earlier erasure'));
  print(
    context,
    flags.json,
    { verified, ...result, ...nearMissesJson(nearMisses) },
    [...lines, ...describeNearMisses(nearMisses)].join('\n'),
  );
  context.exit(VERDICT_EXIT_CODES[verdict.status]);
}

function archiveLine(archived: boolean | undefined, { wait }: Flags, subject = 'the erasure'): string {
  if (archived === undefined) return 'No erasure was logged, so the archive was not checked.';
  if (archived) return `Not verified: the node reports that ${subject} is in the archive.`;
  return `Incomplete: ${subject} did not reach the archive within ${wait} s, so a restore could undo it. Run qed status.`;
}

function formatRanges(ranges: Ranges): string {
  return ranges.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(', ');
}

function readRanges(given: readonly string[]): Ranges {
  const ranges = splitList(given).map((text): [number, number] => {
    const [, start = '', end = start] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? [];
    const [first, last] = [decodeDecimal(start), decodeDecimal(end)];
    if (first !== undefined && last !== undefined && first <= last) return [first, last];
    throw usage(`--version: ${JSON.stringify(text)} is not a version or a range such as 20-25`);
  });
  return mergeRanges(ranges);
}
