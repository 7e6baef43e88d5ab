// qed client verify: verifies a saved proof offline against the caller's vkey and event.
import { closeSync, createReadStream, openSync, readSync, statSync } from 'node:fs';
import { type Argv } from 'yargs';
import { VERDICT_EXIT_CODES } from '../../src/base/verdict.ts';
import { type VerifiedFind } from '../../src/verify/queries/label.ts';
import { declaredVkey } from '../../src/client/saved-proof.ts';
import { readCredential } from '../../src/client/tenants.ts';
import { TLOG_PROOF_MARK } from '../../src/verify/saved/tlog-proof.ts';
import { verifyFile, type FileContent, type ProofFile } from '../../src/client/verify-file.ts';
import { decodeJson, decodeUtf8, encodeHex } from '../../src/crypto/encoding.ts';
import { QedError } from '../../src/base/errors.ts';
import { formatJson, type Command } from '../cli/command.ts';
import { readBytes, usage } from '../cli/flags.ts';
import { offlineTrust, trustOptions, tenantOptions, payloadOptions, readScope } from './connect.ts';
import { compareWithHead, recordCheckpoints } from './compare-head.ts';
import { filterOptions, readFilter } from './label-flags.ts';
import { eventJson, eventLine } from './print-events.ts';
import { printVerdict } from './print.ts';
import { queryOptions, readEventDigest, readVersion } from './event-flags.ts';
import { describeQuery } from '../../src/verify/queries/label-run.ts';

const options = {
  proof: {
    type: 'string',
    demandOption: true,
    describe: 'File written by --save, --save-receipt, --save-tlog-proof or qed client export',
  },
  ...queryOptions,
  version: {
    type: 'number',
    describe: 'Verify membership as of this version',
    defaultDescription: 'as in the file',
  },
  ...filterOptions,
  label: {
    ...filterOptions.label,
    describe: 'Label that the saved events must have; may be repeated',
    defaultDescription: 'as in the file',
  },
  ...tenantOptions,
  'api-key': {
    alias: 'k',
    type: 'string',
    describe: 'Bound key or token that selects the tenant',
  },
  ...payloadOptions,
  ...trustOptions,
} as const;

const EXPORT_START = /^(?:\{"version":|\{"proof":\{"format":"qed-export|version,time,)/;

export const verify: Command<typeof options> = {
  command: 'verify <proof>',
  describe: 'Verify a saved proof offline',
  options,
  positional: (command: Argv) =>
    command.positional('proof', { type: 'string', describe: options.proof.describe }),
  examples: [
    [
      '$0 client verify report.qed.json --file report.pdf --vkey "$VKEY"',
      'whether this document is in the log of this key',
    ],
    [
      '$0 client verify account-42.json --label account:42 --vkey "$VKEY"',
      'these are all events of this label',
    ],
    ['$0 client verify november.csv --vkey "$VKEY"', 'this part of the log is whole and unchanged'],
  ],
  async run(flags, context) {
    const isNamed = [flags.event, flags.file, flags['event-digest']].some((flag) => flag !== undefined);
    const scope = readScope(flags);
    const request = {
      eventDigest: isNamed ? await readEventDigest(flags, context) : undefined,
      version: readVersion(flags.version, '--version'),
      label: readFilter(flags),
      now: context.now(),
      ...scope,
      tenant: readCredential(flags['api-key'], scope.tenant).tenant,
    };
    const file = readProofFile(flags.proof);
    const { trust, heads } = offlineTrust(
      flags,
      context,
      file.kind === 'proof' ? declaredVkey(file.json) : undefined,
    );
    const { primitives, signed } = recordCheckpoints();
    const {
      content,
      verified,
      verdict: own,
    } = await verifyFile(file, { ...request, allowIncomplete: true }, trust, primitives);
    const notChecked = [
      ...own.notChecked,
      ...(await compareWithHead(file, content, signed, trust.log, heads)),
    ];
    // Unlike `membership`, a file covers only one of the two forms of a tenant's digest.
    const isTenantDigest = flags['event-digest'] !== undefined && request.tenant !== undefined;
    if (verified && isTenantDigest && content.kind === 'membership' && !content.exists)
      throw usage("--digest cannot prove the absence of a tenant's event from a file", {
        hint: 'The digest may be the blinded digest of a logged event. Use --event or --file, or qed client membership.',
      });
    const verdict = { ...own, notChecked };
    context.exit(VERDICT_EXIT_CODES[verdict.status]);
    // The content of a file that does not cover the request could be mistaken for the result.
    const fields = verified ? fieldsOf(content) : {};
    const events = verified && content.kind === 'label' && !content.isCountOnly ? content.events : undefined;
    if (flags.json) {
      context.out(formatJson({ verified, verdict, events: events?.map(eventJson), ...fields }));
      return;
    }
    const lines = Object.entries(fields).map(([name, value]) => ` ${name}: ${String(value)}`);
    for (const event of events ?? []) context.out(eventLine(event));
    if (verified) context.out(`\n${lines.join('\n')}\n`);
    printVerdict(verdict, context);
  },
};

function readProofFile(path: string): ProofFile {
  // An export can be larger than memory.
  if (isExport(path)) return { kind: 'export', parts: readParts(path) };
  const text = decodeUtf8(readBytes(path, '<proof>'));
  if (text === undefined) throw malformed('it is not UTF-8 text');
  if (EXPORT_START.test(text)) return { kind: 'export', parts: [text] };
  if (text.startsWith(TLOG_PROOF_MARK)) return { kind: 'tlog-proof', text };
  const json = decodeJson(text);
  if (json === undefined) throw malformed('it is neither JSON nor a tlog-proof');
  return { kind: 'proof', json };
}

/** A lenient decoder would accept any invalid bytes in place of a logged U+FFFD. */
async function* readParts(path: string): AsyncGenerator<string, void> {
  const decoder = new TextDecoder('utf-8', { fatal: true });
  function decode(bytes?: Uint8Array): string {
    try {
      return decoder.decode(bytes, { stream: bytes !== undefined });
    } catch {
      throw malformed('it is not UTF-8 text');
    }
  }
  for await (const bytes of createReadStream(path) as AsyncIterable<Uint8Array>) yield decode(bytes);
  yield decode();
}

function fieldsOf(proven: FileContent): Readonly<Record<string, string | number | boolean | null>> {
  switch (proven.kind) {
    case 'membership':
      return {
        Exists: proven.exists,
        CurrentVersion: proven.snapshot.version,
        QueryVersion: proven.queryVersion,
        ActualVersion: proven.version,
        KeyDigest: encodeHex(proven.eventDigest),
      };
    case 'tlog-proof':
      return { Exists: true, ActualVersion: proven.version, KeyDigest: encodeHex(proven.eventDigest) };
    case 'incremental':
      return { 'Start version': proven.start.snapshot.version, 'End version': proven.end.snapshot.version };
    case 'snapshot': {
      const { version, historyDigest, hyperDigest } = proven.snapshot;
      return {
        HyperDigest: encodeHex(hyperDigest),
        HistoryDigest: encodeHex(historyDigest),
        Version: version,
      };
    }
    case 'label':
      return {
        Query: describeQuery(proven.query),
        ...timeBounds(proven),
        ...(proven.isCountOnly
          ? { Count: proven.count ?? null }
          : {
              Events: proven.events.length,
              'Complete from version': proven.from,
              'Complete up to version': proven.to,
            }),
      };
    case 'receipt':
      return {
        from: proven.from,
        to: proven.to,
        writer: proven.writer,
        time: new Date(proven.time).toISOString(),
      };
    case 'export':
      return {
        ...(proven.selection && {
          query: describeQuery(proven.selection.query),
          tenant: proven.selection.tenant?.name ?? null,
          ...timeBounds(proven.selection),
        }),
        events: proven.events,
        from: proven.from,
        to: proven.to,
        version: proven.snapshot.version,
      };
  }
}

/** Versions alone do not tell the reader whether the file covers the requested period. */
function timeBounds({ bounds }: Pick<VerifiedFind, 'bounds'>): Readonly<Record<string, string>> {
  const { since, until } = bounds.interval;
  // A bound can exceed the range of Date.
  const format = (time: number): string => new Date(Math.min(time, 8.64e15)).toISOString();
  return {
    ...(since !== undefined && { since: format(since) }),
    ...(until !== undefined && { until: format(until) }),
  };
}

/** Whether the file begins like one that `qed client export` made. */
function isExport(path: string): boolean {
  const begin = Buffer.alloc(32);
  try {
    // A pipe can be read only once.
    if (!statSync(path).isFile()) return false;
    const file = openSync(path, 'r');
    readSync(file, begin);
    closeSync(file);
  } catch {
    return false; // The subsequent full read reports the error.
  }
  return EXPORT_START.test(begin.toString());
}

function malformed(why: string): QedError {
  return new QedError('proof-malformed', `the saved proof is malformed: ${why}`);
}
