// An unversioned S3 bucket in memory, with the mistakes of real stores in conditional writes.
import { hash } from 'node:crypto';
import { type IncomingHttpHeaders, type RequestListener } from 'node:http';
import { buffer } from 'node:stream/consumers';

type Condition = 'If-None-Match' | 'If-Match' | 'If-Match without quotes' | 'If-Match on a missing object';

export interface S3Quirks {
  /** The conditions that do not stop a write. */
  readonly ignores?: readonly Condition[];
  /** The form in which If-Match must give the tag. The default is HTTP's, with quotes. */
  readonly matches?: 'unquoted' | 'never';
}

export interface FakeS3 {
  readonly respond: RequestListener;
  readonly objects: ReadonlyMap<string, Buffer>;
}

export function fakeS3({ ignores = [], matches }: S3Quirks = {}): FakeS3 {
  const objects = new Map<string, Buffer>();
  const tagOf = (bytes: Buffer) => `"${hash('md5', bytes)}"`;

  function allows(headers: IncomingHttpHeaders, found: Buffer | undefined): boolean {
    if (headers['if-none-match']) return !found || ignores.includes('If-None-Match');
    const tag = headers['if-match'];
    if (tag === undefined || ignores.includes('If-Match')) return true;
    if (!tag.startsWith('"') && ignores.includes('If-Match without quotes')) return true;
    if (matches === 'never' || tag.startsWith('"') === (matches === 'unquoted')) return false;
    if (!found) return ignores.includes('If-Match on a missing object');
    return tag.replaceAll('"', '') === hash('md5', found);
  }

  function list(prefix: string): string {
    const keys = [...objects.keys()].filter((key) => key.startsWith(prefix));
    return `<ListBucketResult>${keys.map((key) => `<Contents><Key>${key}</Key></Contents>`).join('')}</ListBucketResult>`;
  }

  const respond: RequestListener = (request, response) =>
    void buffer(request).then((body) => {
      const { pathname, searchParams } = new URL(request.url!, 'http://s3.test');
      const key = pathname.split('/').slice(2).join('/');
      const found = objects.get(key);
      const fail = (status: number, code: string) =>
        response.writeHead(status).end(`<Error><Code>${code}</Code></Error>`);
      if (searchParams.has('list-type')) return response.end(list(searchParams.get('prefix') ?? ''));
      if (key === '') return fail(501, 'NotImplemented');
      if (request.method === 'DELETE') {
        objects.delete(key);
        return response.writeHead(204).end();
      }
      if (request.method !== 'PUT')
        return found ? response.setHeader('etag', tagOf(found)).end(found) : fail(404, 'NoSuchKey');
      if (!allows(request.headers, found)) return fail(412, 'PreconditionFailed');
      objects.set(key, body);
      return response.setHeader('etag', tagOf(body)).end();
    });

  return { respond, objects };
}
