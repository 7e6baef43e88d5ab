// The surroundings of a log in production: a bucket, and an application with an outbox, whose
// customer has a viewer and a feed.
import { randomBytes } from 'node:crypto';
import { request as sendRequest } from 'node:http';
import { pipeline } from 'node:stream';
import { text } from 'node:stream/consumers';
import { createClient, type ClientOptions } from '../../../src/client/client.ts';
import { findProgram } from '../harness/find-program.ts';
import { startObjectStore } from '../harness/object-store.ts';
import { findPostgres, startPostgres } from '../harness/postgres-server.ts';
import { write, type Site } from './site.ts';

export const missingProgram =
  !(findPostgres() && findProgram('moto_server') && findProgram('promtool')) &&
  'install PostgreSQL, moto and promtool';

export const newSecret = (): string => randomBytes(16).toString('hex');

const nameOf = (id: string): string => `Name of ${id}`;

/** Moto accepts requests from a clock that is ahead, and has both Object Lock and SSE-KMS. */
export async function startBuckets(site: Site): Promise<void> {
  const store = await startObjectStore((_path, port) => ({
    program: findProgram('moto_server')!,
    args: ['-p', String(port)],
  }));
  site.defer(store.close);
  await store.send('locked', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  // Nodes compare their clock with the bucket's, so its responses must have the simulated time.
  await site.serve('buckets', (request, response) => {
    const { method, headers, url } = request;
    const forwarded = sendRequest(
      `${store.env['AWS_ENDPOINT_URL']!}${url!}`,
      { method, headers },
      (answer) => {
        response.writeHead(answer.statusCode!, {
          ...answer.headers,
          date: new Date(Date.now()).toUTCString(),
        });
        pipeline(answer, response, () => undefined);
      },
    );
    request.pipe(forwarded).on('error', () => response.destroy());
  });
  site.setVariables({ ...store.env, AWS_ENDPOINT_URL: await site.expand('http://@buckets') });
}

export interface Application {
  readonly tenant: string;
  /** Command lines that still need an endpoint, an API key and a trust file. */
  readonly relay: string;
  readonly feed: string;
  /** Reads, records directly and through the outbox, and finds all events in viewer and feed. */
  readonly expectToWork: (connection: ClientOptions) => Promise<void>;
}

export async function startApplication(site: Site): Promise<Application> {
  const tenant = `t_${newSecret()}`;
  const database = await startPostgres(findPostgres()!);
  site.defer(database.stop);
  database.sql(await site.run('relay --print-schema'));
  let streamed = '';
  await site.serve('siem', (request, response) => {
    void text(request).then((body) => {
      streamed += body;
      response.end();
    });
  });
  await site.serve('names', (request, response) => {
    void text(request).then((body) => {
      const { ids } = JSON.parse(body) as { ids: string[] };
      response.setHeader('content-type', 'application/json');
      response.end(JSON.stringify(Object.fromEntries(ids.map((id) => [id, nameOf(id)]))));
    });
  });
  write(
    'feeds.json',
    JSON.stringify({
      feeds: [{ name: 'siem', tenant, start: 'beginning', url: await site.expand('http://@siem/') }],
    }),
  );
  const actors: string[] = [];

  function nextEvent() {
    actors.push(`u_${newSecret()}`);
    return { action: 'invoice.paid', actor: { id: actors.at(-1)! }, targets: [{ id: 'inv_1' }] };
  }

  /** An object's history is proven complete only if the preset preceded its first event. */
  async function expectHistory(connection: ClientOptions): Promise<void> {
    const { token } = await createClient(connection).createViewerToken({ tenant, label: 'targets.id:inv_1' });
    const search = createClient({ ...connection, apiKey: token }).search('');
    const shown: string[] = [];
    for await (const event of search) shown.push(/u_\w+/.exec(event.text!)![0]);
    expect(shown.sort()).toEqual(actors.toSorted());
    expect(search.status.verdict).toMatchObject({ status: 'verified' });
  }

  return {
    tenant,
    relay: `relay --database-url ${database.url}?sslmode=disable`,
    feed: `feed --list feeds.json --state-dir feed --feed-secret ${newSecret()} --allow-network 127.0.0.0/8
      --names-url http://@names/`,
    async expectToWork(connection) {
      // The read comes first, because an append would hide that the last snapshot is old.
      if (actors.length > 0) await expectHistory(connection);
      database.sql(`SELECT qed.audit('${tenant}', '${JSON.stringify(nextEvent())}')`);
      await createClient(connection).record({ tenant, ...nextEvent() });
      await site.eventually(() => expect(actors.filter((id) => !streamed.includes(nameOf(id)))).toEqual([]));
      await expectHistory(connection);
      // The relay deletes a row once its event is in the archive.
      await site.eventually(() => {
        // PostgreSQL keeps the real time, so its rows miss the time that is skipped.
        database.sql('UPDATE qed.outbox SET due = now()');
        expect(database.sql('SELECT count(*) FROM qed.outbox')).toBe('0');
      }, 2_000);
    },
  };
}
