// The status of searches that are too long to run in a test.
import { readRequest } from './request.ts';
import { noticeOf } from './status.ts';

it.each([
  [99_999, undefined],
  [
    100_000,
    'Scanning up to 100000 events. To read fewer, select a tenant, or set a start time with "since".',
  ],
])('begins a scan of %i events with the notice %j', (total, notice) => {
  expect(noticeOf(readRequest('theft', {}, 0), { total, owner: undefined })).toBe(notice);
});
