// What a saved receipt proves of the caller's request. The saved vectors have forged receipts.
import { savedReceipt } from '../../../../testutils/fixtures/saved-proof.ts';
import { NATIVE } from '../../../../testutils/fixtures/signed-log.ts';
import { digestOf } from '../../../../testutils/reference/balloon.ts';
import { ReferenceLog } from '../../../../testutils/reference/log.ts';
import { verifyFile, type FileRequest } from '../../../client/verify-file.ts';

const PAYLOAD = 'login';
const log = new ReferenceLog();
log.append([{ payload: 'earlier' }, { payload: PAYLOAD, labels: ['user:bob'] }]);
const file = savedReceipt(log, 1, [{ payload: PAYLOAD, labels: ['user:bob'] }]);
const verify = (request: FileRequest) =>
  verifyFile(file, { eventDigest: digestOf(PAYLOAD), ...request }, log.signer.vkey, NATIVE);

it.each<FileRequest>([{}, { version: 1 }, { label: 'user:bob' }, { query: 'user=bob' }])(
  'proves the event with %j',
  async (request) => expect((await verify(request)).verified).toBe(true),
);

it.each<[string, FileRequest]>([
  ['another label', { label: 'user:ann' }],
  ['a period', { label: 'user:bob', since: '1999-01-01', until: '1999-01-31' }],
])('does not prove %s', (_name, request) =>
  expect(verify(request)).rejects.toMatchObject({
    code: 'result-incomplete',
    message: 'could not verify the label: a file of kind receipt has no proof for the requested label',
  }),
);

it.each([0, 2])('says nothing about the log at version %i', (version) =>
  expect(verify({ version })).rejects.toThrow(`the proof covers versions 1 to 1, not ${version}`),
);
