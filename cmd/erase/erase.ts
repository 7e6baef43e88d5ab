// qed erase: removes payloads from every node and the archive. Their digests and proofs remain.
import { isDeepStrictEqual } from 'node:util';
import { type InferredOptionTypes } from 'yargs';
import { z } from 'zod';
import { commandAdder, print, type Command } from '../cli/command.ts';
import { apiOptions, parseResponse, withExitCodes } from '../cli/admin.ts';
import { readSeconds, splitList, usage } from '../cli/flags.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { isLoopbackUrl } from '../../src/base/address.ts';
import { reasonOf } from '../../src/base/errors.ts';
import { decideVerdict, VERDICT_EXIT_CODES } from '../../src/base/verdict.ts';
import { decodeDecimal } from '../../src/crypto/encoding.ts';
import { type Client } from '../../src/client/client.ts';
import { tenantName, postJson, type TenantOption } from '../../src/client/session.ts';
import { readCredential } from '../../src/client/tenants.ts';
import { erasureEvent } from '../../src/protocol/system-events/erasure.ts';
import {
  countVersions,
  eraseLabel,
  mergeRanges,
  rangesOf,
  type EraseLabelResult,
  type Ranges,
} from './erase-label.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { changeOptions, connectionFlagsOf, submitChange } from '../client/admin-change.ts';
import { connect, givenTrust } from '../client/connect.ts';
import { counted } from '../client/print-events.ts';
import { formatVerdict } from '../client/print.ts';
import { saveProof } from '../client/save-proof.ts';

const options = {
  version: {
    type: 'string',
    array: true,
    nargs: 1,
    describe: 'Versions and ranges, repeated or comma-separated, such as 17,20-25',
  },
  label: { type: 'string', describe: 'Erase all events with this label' },
  'dry-run': { type: 'boolean', default: false, describe: 'With --label: only report what would be erased' },
  save: {
    type: 'string',
    describe: 'With --label: file for the proof',
    defaultDescription: 'erasure-<time>.qed.json',
  },
  tenant: { type: 'string', describe: 'Tenant of the events; events of other tenants are not erased' },
  wait: { type: 'number', default: 30, describe: 'Seconds to wait for the archive, if the node has one' },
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

const responseSchema = z.looseObject({
  version: z.int(),
  archived: z.boolean().nullable(),
  ignored: z.array(z.int()),
});

const erase: Command<typeof options> = {
  command: 'erase',
  describe: 'Erase stored payloads on all nodes; their digests and proofs remain',
  options,
  positional: withExitCodes,
  examples: [
    [
      '$0 erase --version 17 --reason "request 2026-31 of the data subject" -k "$KEY"',
      'erase payload 17 and log the reason',
    ],
    [
      '$0 erase --label actor:alice --reason "request 2026-32"',
      'erase all payloads of a label and save a proof',
    ],
  ],
  async run(flags, context) {
    const { version, label } = flags;
    context.hideArguments('qed erase');
    readSeconds(flags.wait, '--wait', 0, 600);
    if (typeof label === 'string' && version === undefined) return eraseByLabel(flags, label, context);
    if (version === undefined || label !== undefined) throw usage('specify either --version or one --label');
    if (flags['dry-run'] || flags.save !== undefined) throw usage('--dry-run and --save require --label');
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
  flags: Flags,
  ranges: Ranges,
  context: ProcessContext,
  { client: reader, origin, isApplied = () => true }: Confirmation,
) {
  const { reason, wait } = flags;
  const { tenant } = readCredential(flags['api-key'], flags.tenant);
  const body = { ranges, reason, tenant: tenantName(tenant), wait };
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
  const { tenant } = readCredential(flags['api-key'], flags.tenant);
  const owner = tenantName(tenant) ?? 'the default tenant';
  const { json, text, exitCode } = await submitErasure(flags, ranges, context, {
    origin: (client) => originOfVersions(flags, client),
    isApplied: (ignored, client) => areErased(client, tenant, ranges, ignored),
  });
  const { version, archived, ignored } = json;
  const named = countVersions(ranges);
  const lines = [
    `Erased ${named - ignored.length} of ${named} payloads (versions ${formatRanges(ranges)}), as recorded in event ${version}.`,
  ];
  if (ignored.length < named)
    lines.push(
      'Nodes remove them within seconds, or when they return. Exports and other copies are not affected.',
    );
  if (ignored.length > 0) {
    lines.push(
      `Incomplete: versions ${formatRanges(rangesOf(ignored))} were not erased: they are not stored client events of ${owner}. Check --tenant.`,
    );
    context.exit(EXIT_INCOMPLETE);
  }
  if (archived !== null) lines.push(archiveLine(archived, flags));
  if (archived === false) context.exit(EXIT_INCOMPLETE);
  if (exitCode !== 0) context.exit(exitCode);
  print(context, flags.json, json, [...lines, text].join('\n'));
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
    for await (const { payload } of client.list({ tenant, from, to })) if (payload === 'erased') erased++;
  return erased === claimed.length;
}

async function eraseByLabel(flags: Flags, label: string, context: ProcessContext): Promise<void> {
  const { secret, tenant } = readCredential(flags['api-key'], flags.tenant);
  if (!flags.verify) throw usage('--no-verify cannot be combined with --label');
  const { client, close } = await connect(
    { ...connectionFlagsOf(flags), 'api-key': secret, tenant: undefined },
    context,
  );
  const { proof, ...result } = await eraseLabel({
    client,
    tenant,
    label,
    now: context.now(),
    isDryRun: flags['dry-run'],
    erase: async (ranges, isLast) =>
      (await submitErasure({ ...flags, wait: isLast ? flags.wait : 0 }, ranges, context, { client })).json,
  }).finally(close);
  const path = flags.save ?? `erasure-${context.now()}.qed.json`;
  // The erasure is permanent, so its result is printed even if the proof cannot be saved.
  let saved: { readonly path: string; readonly to: number } | null = null;
  try {
    if (proof) {
      saveProof(path, proof.text, context);
      saved = { path, to: proof.to };
    }
  } catch (error) {
    context.err(reasonOf(error));
  }
  const lacksProof = !saved && !flags['dry-run'] && (proof !== undefined || flags.save !== undefined);
  const lines = describeResult(result, flags);
  if (saved) lines.push(`The proof covers the label up to version ${saved.to}.`);
  const checks = [...result.verdict.checks];
  if (lacksProof) {
    const cause = proof
      ? 'the write failed'
      : 'it needs an erased, indexed event before any remaining payload';
    lines.push(`Incomplete: no proof was saved to ${path}: ${cause}.`);
    checks.push({ name: 'proof', status: 'incomplete', message: `no proof was saved: ${cause}` });
  }
  const verdict = { ...result.verdict, ...decideVerdict(['erasure'], checks) };
  const json = { ...result, complete: verdict.status === 'verified', verdict };
  print(context, flags.json, { ...json, dryRun: flags['dry-run'], proof: saved }, lines.join('\n'));
  context.exit(VERDICT_EXIT_CODES[verdict.status]);
}

function describeResult(
  { events, erased, remaining, archived, verdict }: Omit<EraseLabelResult, 'proof'>,
  flags: Flags,
): string[] {
  if (events === 0) return ['Incomplete: no event has this label. Check its spelling and --tenant.'];
  const payloads = (ranges: Ranges): string =>
    counted(countVersions(ranges), 'payload') +
    (ranges.length > 0 ? ` (versions ${formatRanges(ranges)})` : '');
  const lines = [
    `${flags['dry-run'] ? 'Would erase' : 'Erased'} ${payloads(erased)} of ${counted(events, 'event')} with this label.`,
    ...remaining.map(({ cause, ranges }) => `Incomplete: ${payloads(ranges)} not erased: ${cause}.`),
  ];
  if (verdict.checks.some(({ name, status }) => name !== 'erasure' && status !== 'verified'))
    lines.push(formatVerdict(verdict));
  else if (remaining.length === 0 && !flags['dry-run'])
    lines.push('Verified: the log serves no payload with this label.');
  if (archived !== null && !flags['dry-run']) lines.push(archiveLine(archived, flags));
  return lines;
}

function archiveLine(archived: boolean | undefined, { wait }: Flags): string {
  if (archived === undefined) return 'No erasure was logged, so the archive was not checked.';
  if (archived) return 'Not verified: the node reports that the erasure is in the archive.';
  return `Incomplete: the erasure did not reach the archive within ${wait} s, so a restore could undo it.`;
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

export const addErase = commandAdder(erase);
