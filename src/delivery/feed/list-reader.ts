// Reads the list of feeds from a file, or from a URL of the application.
import { createReadStream } from 'node:fs';
import { QedError, reasonOf } from '../../core/base/errors.ts';
import { httpRequest } from '../../core/base/http/http-client.ts';
import { readLimited } from '../../core/base/http/read-limited.ts';
import { createOutbound } from '../../server/http-toolkit/outbound.ts';
import { LIST_BYTES_MAX, parseList, type FeedList, type ListedFeed } from './list.ts';

export interface ListReader {
  /** Returns the same object for as long as the list is unchanged. */
  readonly read: (signal: AbortSignal) => Promise<FeedList<ListedFeed>>;
  readonly close: () => Promise<void>;
}

export const isListUrl = (location: string): boolean => /^https?:\/\//.test(location);

const readAll = (body: AsyncIterable<unknown>): Promise<Uint8Array> =>
  readLimited(body, LIST_BYTES_MAX, () => new QedError('body-too-large', 'it is larger than 16 MiB'));

export function openListReader(location: string, secret: string | undefined, timeoutMs: number): ListReader {
  const { transport, close } = createOutbound({ read: readAll });
  let last: { readonly bytes: Uint8Array; readonly list: FeedList<ListedFeed> } | undefined;

  async function download(signal: AbortSignal): Promise<Uint8Array> {
    const headers = { authorization: `Bearer ${secret}`, accept: 'application/json' };
    const { status, bytes } = await httpRequest(location, { headers, timeoutMs, transport, signal });
    if (status === 200) return bytes;
    throw new QedError('server-failed', `${new URL(location).origin} returned ${status}`);
  }

  return {
    async read(signal) {
      try {
        const bytes = await (isListUrl(location) ? download(signal) : readAll(createReadStream(location)));
        if (!last || Buffer.compare(last.bytes, bytes) !== 0) last = { bytes, list: parseList(bytes) };
        return last.list;
      } catch (cause) {
        const reason = cause instanceof QedError ? cause.message : reasonOf(cause);
        if (isListUrl(location))
          throw new QedError('unreachable', `cannot read the list of feeds: ${reason}`);
        const file = `--list ${JSON.stringify(location)}`;
        throw new QedError('unreachable', `cannot read the list of feeds in ${file}: ${reason}`, {
          hint: 'Check --list or QED_LIST, which names a file unless it begins with https:// or http://.',
        });
      }
    },
    close,
  };
}
