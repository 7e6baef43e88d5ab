// A transport for pino that logs each line as an event:
//
//   const logger = pino({}, pino.transport({
//     target: 'qed-client/pino',
//     options: { endpoints: ['http://127.0.0.1:8800'], trust: 'qed.local/…' },
//   }));
//   logger.info({ labels: ['user:alice', 'account:42'] }, 'paid');
//
// Lines are spooled to disk (spool.ts) until a receipt proves them, so they survive log outages
// and process exit. They are delivered in order. While a batch is in flight, new lines accumulate
// in the next one.
import { randomBytes } from 'node:crypto';
import { join, resolve } from 'node:path';
import { writeSync } from 'node:fs';
import { Writable } from 'node:stream';
import { StringDecoder } from 'node:string_decoder';
import { fieldOf, itemsOf } from '../base/json.ts';
import { waitAtMost } from '../base/clock.ts';
import { rejectUnknownOptions, SWITCH, type OptionNames } from '../base/options.ts';
import { sleep } from '../base/sleep.ts';
import { backoffMs } from '../base/retry.ts';
import { checkGivenLabels, LABELS_MAX } from '../protocol/labels.ts';
import { tenantSelector } from '../client/tenants.ts';
import { checkTenantName } from '../protocol/tenant.ts';
import { createClient, type ClientOptions } from '../client/index-node.ts';
import { isRejection } from '../client/classify-response.ts';
import { nativeDigest } from '../crypto/hash-openssl.ts';
import { QedError, reasonOf } from '../base/errors.ts';
import { valuesOf } from './field-values.ts';
import { rotationStore } from './rotation-store.ts';
import { openSpool, type Batch, type Spool } from './spool.ts';
import { abandonedSpools, subdirectoryOf } from './subdirectory.ts';

/** `pino.transport` runs this in a worker thread, so it can pass every option but `transport`. */
export interface PinoTransportOptions extends Pick<ClientOptions, 'endpoints' | 'apiKey' | 'transport'> {
  /** The log's vkey, or `'none'` to verify nothing. */
  readonly trust: string;
  /** A tenant name, or the top-level field that has it. Default: that of a bound key, or none. */
  readonly tenant?: string | { readonly field: string } | undefined;
  /** The spool directory. Default: `./qed-pino`. */
  readonly directory?: string | undefined;
  /** Maximum spool size. Further lines are dropped and counted. Default: 100 MB. */
  readonly limitBytes?: number | undefined;
  /** If false, only digests are sent. Spooled lines keep their setting. Default: true. */
  readonly sendEvents?: boolean | undefined;
  /** The flush timeout at process exit. Default: 5 s. pino allows 10 s. */
  readonly closeMs?: number | undefined;
}

const OPTIONS: OptionNames<PinoTransportOptions> = {
  endpoints: true,
  apiKey: true,
  transport: true,
  trust: true,
  tenant: true,
  directory: true,
  limitBytes: true,
  sendEvents: SWITCH,
  closeMs: true,
};
/** pino adds these to the options of a transport. */
const PINO_OPTIONS = { $context: true, pinoWillSendConfig: true, levels: true, dedupe: true } as const;
const DIRECTORY = './qed-pino';
const LIMIT_BYTES = 100_000_000;
const CLOSE_MS = 5_000;
/** The log's maximum event size. */
const LINE_BYTES_MAX = 1024 * 1024;
/**
 * Timeout per call, including retries. On expiry the outage is reported and delivery is retried.
 */
const DEADLINE_MS = 10_000;
const BACKOFF = { initialMs: 250, maxMs: 15_000 };

export default function transport(options: PinoTransportOptions): Writable {
  rejectUnknownOptions('qed/pino', options, { ...OPTIONS, ...PINO_OPTIONS });
  checkTenantOption(options.tenant);
  const { limitBytes = LIMIT_BYTES, closeMs = CLOSE_MS, sendEvents = true } = options;
  for (const [name, value] of Object.entries({ limitBytes, closeMs }))
    if (typeof value !== 'number' || !(value >= 0))
      throw new QedError('bad-request', `qed/pino: "${name}" must be a non-negative number`);
  // The application may change its working directory.
  const root = resolve(options.directory ?? DIRECTORY);
  const directory = join(root, subdirectoryOf(options));
  const append = createAppend(options, directory);
  const spool = openSpool({
    directory,
    bytesMax: limitBytes,
    sendEvents,
    now: Date.now,
    newId: () => randomBytes(16).toString('hex'),
  });
  // After a change of settings, no process may ever send these lines.
  for (const other of abandonedSpools(root).filter((path) => path !== directory))
    warn(
      `${other} has undelivered lines of another log or tenant setting. If they belong in this log and tenant, move the files to ${directory} and restart`,
    );
  const worker = createDeliveryWorker(append, spool, directory);
  const decoder = new StringDecoder('utf8');
  let rest = '';
  let lost = 0;

  function enqueue(line: string): void {
    if (line === '') return;
    const isTooLong = Buffer.byteLength(line) > LINE_BYTES_MAX;
    const reason = isTooLong
      ? `a line is longer than ${LINE_BYTES_MAX} bytes`
      : (recordGap() ?? spool.append(line));
    if (reason === undefined) return;
    if (lost === 0) warn(`${reason}. Dropping lines`);
    lost += 1;
  }

  /** Records the number of dropped lines in the log itself. */
  function recordGap(ignoreLimit = false): string | undefined {
    if (lost === 0) return undefined;
    const msg = `${lost} lines are missing here, because they could not be spooled`;
    const reason = spool.append(noticeLine(msg, Date.now()), { ignoreLimit });
    if (reason !== undefined) return reason;
    warn(`${lost} lines were lost. The gap is recorded in the log`);
    lost = 0;
    return undefined;
  }

  worker.start();
  return new Writable({
    write(chunk: Buffer, _encoding, done) {
      const lines = `${rest}${decoder.write(chunk)}`.split('\n');
      rest = lines.pop()!;
      lines.forEach(enqueue);
      worker.start();
      done();
    },
    final(done) {
      enqueue(`${rest}${decoder.end()}`);
      // The count is only in memory, so this notice may exceed the limit.
      const reason = recordGap(true);
      if (reason !== undefined) warn(`${lost} lines were lost, and the gap cannot be recorded: ${reason}`);
      void worker.finish(closeMs).then(() => done());
    },
  });
}

interface DeliveryWorker {
  /** Starts draining the spool, unless already running. */
  readonly start: () => void;
  /** Resolves when the spool is drained or the timeout expires. Stops delivery, and fsyncs. */
  readonly finish: (milliseconds: number) => Promise<void>;
}

function createDeliveryWorker(append: Append, spool: Spool, directory: string): DeliveryWorker {
  let isRunning = false;
  let idle = Promise.resolve();
  let isStopped = false;
  /** Interrupts the retry backoff. */
  let backoff = new AbortController();

  async function run(): Promise<void> {
    try {
      for (let batch = spool.next(); batch && !isStopped; batch = spool.next()) await deliver(batch);
    } catch (error) {
      warn(`cannot read ${directory}: ${reasonOf(error)}`);
    } finally {
      // Cleared synchronously with finding the spool empty, so the next line restarts delivery.
      isRunning = false;
    }
  }

  /** Content that is rejected permanently must not block the lines after it. */
  async function send(batch: Batch): Promise<void> {
    try {
      await append(batch);
      spool.remove(batch);
    } catch (error) {
      if (!isRejection(error)) throw error;
      if (batch.lines.length > 1) {
        spool.split(batch);
        return;
      }
      // If the notice is rejected too, the line is not the cause, and is retried.
      const notice = noticeLine(`the line in ${batch.name} was rejected`, batch.time);
      await append({ ...batch, name: `${batch.name}/rejected`, lines: [notice] });
      warn(`a line was rejected: ${error.message}. It is in ${spool.quarantine(batch)}`);
    }
  }

  /** Retries until the batch has left the queue, or delivery is stopped. */
  async function deliver(batch: Batch): Promise<void> {
    for (let tries = 0; !isStopped; tries++) {
      try {
        await send(batch);
        if (tries > 0) warn('delivery resumed');
        return;
      } catch (error) {
        // The batch may be logged. Retries would duplicate it whenever its idempotency key expires.
        if (error instanceof QedError && error.kind === 'verification') {
          isStopped = true;
          warn(`${explain(error)}. Delivery is stopped at ${join(directory, batch.name)}`);
          return;
        }
        if (tries === 0) warn(`${explain(error)}. Spooling lines in ${directory} until the log accepts them`);
        await sleep(backoffMs(tries, BACKOFF), backoff.signal);
      }
    }
  }

  function start(): void {
    if (isRunning || isStopped) return;
    isRunning = true;
    idle = run();
  }

  return {
    start,
    async finish(milliseconds) {
      start();
      backoff.abort();
      backoff = new AbortController();
      await waitAtMost(milliseconds, idle);
      isStopped = true;
      backoff.abort();
      try {
        spool.sync();
      } catch (error) {
        warn(`cannot fsync ${directory}: ${reasonOf(error)}`);
      }
      if (isRunning)
        warn(`undelivered lines remain in ${directory}. The next process with these settings sends them`);
    },
  };
}

function noticeLine(msg: string, time: number): string {
  return JSON.stringify({ level: 50, time, name: 'qed/pino', msg });
}

/** Any other object would send all lines to the default tenant. */
function checkTenantOption(tenant: unknown): void {
  const field = fieldOf(tenant, 'field');
  if (typeof tenant === 'string') checkTenantName(tenant);
  else if (tenant !== undefined && (typeof field !== 'string' || field === ''))
    throw new QedError('bad-request', 'qed/pino: "tenant" must be a name or { field }');
}

/** Resolves when the batch may be deleted. */
type Append = (batch: Batch) => Promise<void>;

function createAppend(settings: PinoTransportOptions, directory: string): Append {
  const { endpoints, trust, apiKey, tenant, transport } = settings;
  const headStore = rotationStore(join(directory, 'rotations.json'));
  const log = createClient({ endpoints, trust, apiKey, transport, headStore, deadlineMs: DEADLINE_MS });
  const select = tenantSelector(apiKey);
  let reported: readonly unknown[] = [];
  let hasWarned = false;
  function onOmitted(): void {
    if (!hasWarned)
      warn(
        `a line is logged without some labels: "labels" takes a list of at most ${LABELS_MAX} valid labels`,
      );
    hasWarned = true;
  }
  return async ({ name, lines, time, sendEvents }) => {
    const options = {
      labels: lines.map((line) => labelsOf(line, onOmitted)),
      tenants: lines.map((line) =>
        select(typeof tenant === 'object' ? tenantIn(line, tenant.field) : tenant),
      ),
      idempotencyKey: `qed/pino/${name}`,
      keyCreatedAt: time,
    };
    const { included, verdict } = await (sendEvents
      ? log.addBulk(lines, options)
      : log.addDigests(lines.map(nativeDigest), options));
    if (trust === 'none') return;
    if (!included) throw new QedError('receipt-mismatch', 'the receipt does not prove the lines');
    const alerts = verdict.checks.filter(({ status }) => status !== 'verified');
    // The spool has the only copy of a line that a proxy has replaced with its digest.
    if (settings.sendEvents !== false && alerts.some(({ code }) => code === 'payload-not-stored'))
      throw new QedError('receipt-mismatch', 'the log has stored only the digest of a line', {
        hint: 'If it is a digest-only log, set sendEvents: false.',
      });
    for (const { code, message } of alerts) if (!reported.includes(code)) warn(message);
    reported = alerts.map(({ code }) => code);
  };
}

/** An invalid tenant rejects the line, which must not reach the readers of another tenant. */
function tenantIn(line: string, field: string): string | undefined {
  const values = valuesOf(line, field);
  if (!values) throw new QedError('bad-request', 'the line is not JSON, so its tenant is unknown');
  const [value, ...others] = values;
  if (others.some((other) => other !== value))
    throw new QedError('bad-request', `the line has more than one tenant in "${field}"`);
  if (value === undefined || typeof value === 'string') return value;
  if (Number.isSafeInteger(value)) return JSON.stringify(value);
  throw new QedError('bad-request', `the tenant in "${field}" is neither a string nor an integer`);
}

/** The valid labels in the line's `labels` field. */
function labelsOf(line: string, onOmitted: () => void): string[] {
  if (!line.includes('"labels"')) return [];
  const fields = (valuesOf(line, 'labels') ?? []).filter((field) => field !== null);
  const given = new Set(fields.flatMap((field) => itemsOf(field)));
  const labels = [...given].filter(isLabel).slice(0, LABELS_MAX);
  if (!fields.every((field) => Array.isArray(field)) || labels.length < given.size) onOmitted();
  return labels;
}

function isLabel(label: unknown): label is string {
  if (typeof label !== 'string') return false;
  try {
    checkGivenLabels([label]);
    return true;
  } catch {
    return false;
  }
}

function explain(error: unknown): string {
  if (!(error instanceof QedError)) return reasonOf(error);
  return error.hint === undefined ? error.message : `${error.message} (${error.hint})`;
}

/** Writes synchronously, because the thread may be exiting. Using the logger would recurse. */
function warn(message: string): void {
  try {
    writeSync(2, `qed/pino: ${message}.\n`);
  } catch {
    // Stderr is closed or on a full disk. An error in this thread would end the application.
  }
}
