// Imports from a pipe through an outage that is longer than the retention of idempotency keys.
import { createClient } from '../../src/client/index-node.ts';
import { httpTransport } from '../../src/client/transport/transport-node.ts';
import { type Transport } from '../../src/client/transport/transport.ts';
import { encodeUtf8 } from '../../src/crypto/encoding.ts';
import { QedError } from '../../src/base/errors.ts';
import { jsonResponse } from '../../testutils/fakes/log-transport.ts';
import { skipBackoff } from '../../testutils/fakes/skip-backoff.ts';
import { API_KEY, withMemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { waitOutOutages } from '../../src/import/wait-out.ts';

const OUTAGE_MS = 12 * 60_000;
/** Three chunks. The second repeats a line of its own, and one of the first. */
const INPUT = encodeUtf8('a\nb\nc\nd\nd\na\ne\n');

/** How the outage begins: at the start of the command, or with the second chunk. */
type Fault = 'down at first' | 'refused' | 'request lost' | 'response lost';

async function importThrough(fault: Fault, { mayRead = true, flags = [] as string[] } = {}) {
  const realNow = Date.now;
  const clock = skipBackoff(realNow);
  const now = (): number => Math.floor(clock.now());
  const sleep: typeof clock.sleep = (...args) =>
    now() - realNow() > 2 * OUTAGE_MS ? Promise.reject(new Error('still waiting')) : clock.sleep(...args);
  let downUntil = fault === 'down at first' ? now() + OUTAGE_MS : 0;
  /** The appends that have reached the log. */
  let appends = 0;
  const failure = (code: string) => Object.assign(new Error(code), { code });
  const transport: Transport = async (method, url, ...rest) => {
    if (now() < downUntil) throw failure('ECONNREFUSED');
    if (!mayRead && url.includes('/proofs/membership'))
      return jsonResponse(403, { code: 'forbidden', message: 'the API key may only append' });
    const isAppend = method === 'POST' && url.includes('/events');
    const isFaulty = isAppend && appends === 1 && downUntil === 0;
    if (isFaulty) downUntil = now() + OUTAGE_MS;
    if (isFaulty && fault !== 'response lost')
      throw failure(fault === 'refused' ? 'ECONNREFUSED' : 'ECONNRESET');
    if (isAppend) appends += 1;
    const response = await httpTransport(method, url, ...rest);
    if (isFaulty) throw failure('ECONNRESET');
    return response;
  };
  // The log's clock skips the waits too.
  Date.now = now;
  return withMemoryServer(async ({ url, vkey }) => {
    const args = ['import', '--format', 'text', '--chunk', '3', '-e', url, '-k', API_KEY, ...flags];
    const result = await runQed(args, { stdin: INPUT, now, network: { transport, now, sleep } });
    const { snapshot } = await createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY }).snapshot();
    return { ...result, appends, events: snapshot.version + 1 };
  }).finally(() => (Date.now = realNow));
}

it.each<Fault>(['down at first', 'refused', 'request lost', 'response lost'])(
  'logs each line once, without relying on an old idempotency key: %s',
  async (fault) => {
    const { err, ...result } = await importThrough(fault);
    expect(err).toMatch(/waiting until the log is available.*available again/s);
    expect(err).not.toMatch(/Warning|earlier run/);
    expect(result).toMatchObject({ exitCode: 0, appends: 3, events: 7 });
  },
);

it.each<[Fault, boolean]>([
  ['refused', false],
  ['response lost', false],
  ['request lost', true],
])('resends with an append-only key, and warns if that may duplicate: %s', async (fault, warns) => {
  const { err, ...result } = await importThrough(fault, { mayRead: false });
  expect(result).toMatchObject({ exitCode: 0, events: 7 });
  expect(err.includes('versions 3 to 5 may be duplicated')).toBe(warns);
});

it('gives up after an explicit --timeout', async () => {
  const { err, ...result } = await importThrough('refused', { flags: ['--timeout', '30'] });
  expect(result).toMatchObject({ exitCode: 2, events: 3 });
  expect(err).toContain('The first 3 events of the input are logged.');
});

it.each([
  ['unreachable', AbortSignal.abort()],
  ['unauthorized', new AbortController().signal],
  ['receipt-mismatch', new AbortController().signal],
  ['outcome-unknown', new AbortController().signal],
] as const)('does not wait after a stop, or for a failure that is no outage: %s', async (code, stop) => {
  const error = new QedError(code, 'failed');
  const waitOut = waitOutOutages(
    stop,
    () => undefined,
    () => Promise.reject(new Error('waited')),
  );
  await expect(waitOut(() => Promise.reject(error))).rejects.toBe(error);
});
