// Tests the classification of valid, missing and invalid responses and local failures.
import { QedError, type ErrorCode } from '../../../src/core/base/errors.ts';
import { encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { type Transport } from '../../../src/client/transport/transport.ts';
import { createSnapshotSource } from './snapshot-source.ts';
import { createLogClient, remoteError, type LogClient } from './log-client.ts';

function clientOf(
  response: (path: string) => readonly [status: number, body: string | Uint8Array],
): LogClient {
  const transport: Transport = (_method, url) => {
    const [status, body] = response(new URL(url).pathname);
    const headers = { 'content-type': 'application/json' };
    return Promise.resolve({ status, headers, bytes: typeof body === 'string' ? encodeUtf8(body) : body });
  };
  let time = 0;
  const now = (): number => (time += 1_000);
  return createLogClient(createSnapshotSource({ urls: ['http://log'], transport, now }), now);
}

const failureOf = async (client: LogClient): Promise<unknown> =>
  client.covering(3).then(
    () => 'responded',
    (error: unknown) => {
      try {
        return `${remoteError(error).kind === 'verification' ? 'false' : 'silent'} ${error instanceof QedError ? error.code : ''}`;
      } catch {
        return 'ours';
      }
    },
  );

it.each<[string, number, string, string]>([
  ['a disk failure', 500, '{"code":"store-failed","message":"no"}', 'silent server-failed'],
  ['corrupt data', 500, '{"code":"store-corrupt","message":"no"}', 'silent server-failed'],
  ['a verification failure', 422, '{"code":"history-mismatch","message":"no"}', 'silent server-failed'],
  ['denied access', 403, '{"code":"forbidden","message":"no"}', 'silent forbidden'],
  ['overload', 503, '{"code":"busy","message":"no"}', 'silent busy'],
  ['something else', 200, '<html>', 'silent server-failed'],
  ['JSON of another form', 200, '{"snapshot":1}', 'false proof-malformed'],
])('classifies a response reporting %s', async (_name, status, body, failure) => {
  expect(await failureOf(clientOf(() => [status, body]))).toBe(failure);
});

it.each<[ErrorCode, boolean]>([
  ['store-full', true],
  ['store-corrupt', true],
  ['bug', true],
  ['unreachable', false],
  ['hyper-mismatch', false],
])('%s is a local failure: %s', (code, isLocal) => {
  const judge = () => remoteError(new QedError(code, 'x'));
  if (isLocal) expect(judge).toThrow('x');
  else expect(judge().code).toBe(code);
});

it('returns no latest snapshot for an empty log', async () => {
  const client = clientOf(() => [404, '{"code":"log-empty","message":"nothing"}']);
  expect(await client.latest()).toBeUndefined();
});

it('calls the log unreachable until one of its URLs is known', async () => {
  const source = createSnapshotSource({ urls: [], transport: jest.fn(), now: () => 0 });
  const client = createLogClient(source, () => 0);
  const error = { code: 'unreachable', message: 'no URL of the log is known' };
  await expect(client.latest()).rejects.toMatchObject(error);
  await expect(client.published(0, 1, 1_000)).rejects.toMatchObject(error);
});
