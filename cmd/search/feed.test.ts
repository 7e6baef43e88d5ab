import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readableText } from '../../testutils/reference/compact.ts';
import { httpRequest } from '../../src/core/base/http/http-client.ts';
import { fieldsOf } from '../../src/core/base/json.ts';
import { createClient } from '../../src/client/index-node.ts';
import { fetchTransport, type Transport } from '../../src/client/transport/transport.ts';
import { parseCheckpoint } from '../../src/core/crypto/checkpoint.ts';
import { decodeJson } from '../../src/core/crypto/encoding.ts';
import { addSignatures, parseNote } from '../../src/core/crypto/note.ts';
import { formatVkey } from '../../src/core/crypto/vkey.ts';
import { witness } from '../../testutils/fixtures/signed-log.ts';
import { withholding } from '../../testutils/fakes/withholding-transport.ts';
import { type FeedLine } from '../../testutils/fixtures/feed-receiver.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { API_KEY, withMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';

function commandOf({ url }: MemoryServer) {
  return async (line: string, transport = fetchTransport()) => {
    const args = [...line.split(' '), '-e', url, '-k', API_KEY];
    const { out, err, exitCode } = await runQed(args, { network: { transport } });
    return { events: (out.match(/(?<=event-)\d/g) ?? []).join(''), out, err, exitCode };
  };
}

const withLog = (
  work: (qed: ReturnType<typeof commandOf>, cursor: string, server: MemoryServer) => Promise<void>,
) =>
  withMemoryServer(async (server) => {
    const qed = commandOf(server);
    const writer = createClient({ endpoints: [server.url], apiKey: API_KEY, trust: 'none' });
    for (const i of [0, 1, 2, 3]) await writer.add(`event-${i}`, { labels: ['all', `mod:${i % 2}`] });
    await work(qed, join(server.directory, 'cursor'), server);
  });

it('resumes from the cursor, not from --since or --limit', () =>
  withLog(async (qed, cursor) => {
    expect(await qed('search --since 2 --order asc')).toMatchObject({ events: '23', exitCode: 0 });
    const lines = ['--since 2 mod:1', '-n 0', '-n 2', '--since 2000-01-01'].map(
      (flags, i) => `search --cursor ${cursor}${i} ${flags}`,
    );
    const run = () => Promise.all(lines.map((line) => qed(line)));
    expect(await run()).toMatchObject([
      { events: '3' },
      { events: '' },
      { events: '23' },
      { events: '0123' },
    ]);
    await qed('add --event event-4 --label mod:1');
    for (const events of ['4', ''])
      expect(await run()).toMatchObject(lines.map(() => ({ events, exitCode: 0 })));
  }));

it('says once that it follows an index, because no final verdict does', () =>
  withLog(async (qed) => {
    const notes = async (query: string) => {
      // A malformed long poll ends the feed.
      const transport: Transport = (method, url, ...rest) =>
        url.includes('wait=')
          ? fetchTransport()(method, `${url}&limit=none`, ...rest)
          : fetchTransport()(method, url, ...rest);
      const { err } = await qed(`search ${query} -f --since 0`, transport);
      return err.match(/^Following; completeness relies on the log's index\.$/gm)?.length;
    };
    expect([await notes('label:all'), await notes('event')]).toEqual([1, undefined]);
  }));

it('rejects a cursor that is corrupt, or for another log, tenant or query', () =>
  withLog(async (qed, cursor) => {
    const line = `search --cursor ${cursor}`;
    await qed(line);
    expect((await qed(`${line} label:all`)).err).toContain('different query');
    expect((await qed(`${line} --tenant acme`)).err).toContain('different tenant');
    expect((await qed(`${line} --no-verify`)).err).toContain('requires verification');
    await withMemoryServer(
      async (server) => {
        const other = commandOf(server);
        const { vkey } = server;
        await other('add --event event-9');
        expect((await other(`${line} --vkey ${vkey}`)).err).toContain('different log');
        expect(await other(line)).toMatchObject({ events: '', exitCode: 64 });
      },
      { origin: 'example.org/other' },
    );
    writeFileSync(cursor, '{}');
    expect((await qed(line)).err).toContain('cannot read the cursor');
  }));

it('refuses a cursor from another version of the language, and says how to continue', () =>
  withLog(async (qed, cursor) => {
    const line = `search event --cursor ${cursor}`;
    for (let i = 0; i < 2; i++) expect((await qed(line)).exitCode).toBe(0);
    writeFileSync(cursor, readFileSync(cursor, 'utf8').replace(/"language":\d+/, '"language":99'));
    await qed('add --event event-4');
    const refused = await qed(line);
    expect(refused).toMatchObject({ events: '', exitCode: 64 });
    const [, since] = /query\s+language.*--since\s+(\d+)/s.exec(refused.err)!;
    expect(await qed(`${line}2 --since ${since}`)).toMatchObject({ events: '4', exitCode: 0 });
  }));

it.each(['search', 'search label:none'])('%s detects a fork that happened while it was stopped', (command) =>
  withLog(async (qed, cursor, { vkey }) => {
    await qed(`${command} --cursor ${cursor}`);
    await withMemoryServer(async (server) => {
      expect(server.vkey).toBe(vkey);
      const fork = commandOf(server);
      const writer = createClient({ endpoints: [server.url], apiKey: API_KEY, trust: 'none' });
      for (const i of [5, 6, 7, 8, 9]) await writer.add(`event-${i}`);
      expect(await fork(`${command} --cursor ${cursor}`)).toMatchObject({ events: '', exitCode: 1 });
    });
  }),
);

it('moves the cursor past events that do not match', () =>
  withLog(async (qed, cursor) => {
    expect(await qed(`search event-1 --cursor ${cursor}`)).toMatchObject({ events: '1', exitCode: 0 });
    expect(JSON.parse(readFileSync(cursor, 'utf8'))).toMatchObject({ next: 4 });
  }));

it('uses --since only to start, so that no backdated event escapes', () =>
  withLog(async (qed, cursor) => {
    const backdate = (i: number) =>
      qed(`add --tenant acme --event {"time":"2001-01-01T00:00:00Z","id":"event-${i}"}`);
    const run = async (name: string, flags: string) =>
      (await qed(`search --cursor ${cursor}${name} ${flags}`)).events;
    const now = `--since ${new Date(Date.now() + 1).toISOString()}`;
    await until('the clock has advanced', () => Date.now() > Date.parse(now.slice(8)));
    expect(await run('a', now)).toBe('');
    await backdate(4);
    expect([await run('a', now), await run('b', now), await run('c', '--since 1h -n 2')]).toEqual([
      '4',
      '4',
      '34',
    ]);
    await backdate(5);
    expect([await run('b', now), await run('d', `${now} --tenant acme`)]).toEqual(['5', '45']);
    expect((await qed(`search --since 1h --cursor ${cursor} --format ndjson`)).out).toContain(
      '"eventTime":978307200000',
    );
    expect(await qed(`search --since 2999-01-01 --cursor ${cursor}e`)).toMatchObject({ exitCode: 64 });
  }));

it('names the tenant of an erased event', () =>
  withLog(async (qed, cursor) => {
    await qed('add --tenant acme --label a --event event-4');
    await qed('erase --tenant acme --query event-4 --reason request --yes');
    for (const [i, query] of ['', ' label:a'].entries()) {
      const { out } = await qed(`search${query} --tenant acme --cursor ${cursor}${i} --format ndjson`);
      expect(JSON.parse(out)).toMatchObject({ payloadStatus: 'erased', tenant: 'acme' });
    }
  }));

it.each(['search', 'search label:all'])('%s stops at a withheld payload and resumes there', (command) =>
  withLog(async (qed, cursor) => {
    const line = `${command} --cursor ${cursor}`;
    expect(await qed(line, withholding)).toMatchObject({ events: '01', exitCode: 2 });
    expect(await qed(`${line} -f`, withholding)).toMatchObject({ events: '', exitCode: 2 });
    expect(await qed(line)).toMatchObject({ events: '23', exitCode: 0 });
  }),
);

it('stops at a withheld payload that a rule could not index', () =>
  withLog(async (qed, cursor, { url }) => {
    const body = JSON.stringify({ rules: [{ name: 'n', pointer: '/n', type: 'value' }] });
    await httpRequest(`${url}/rules`, { body, apiKey: API_KEY });
    for (const [i, length] of [1, 20, 1].entries())
      await qed(`add --event ${JSON.stringify({ id: `event-${i + 1}`, n: [...Array(length).keys()] })}`);
    const line = `search --since 5 n:0 --cursor ${cursor}`;
    expect(await qed(line, withholding)).toMatchObject({ events: '1', exitCode: 2 });
    expect(await qed(`${line} -f`, withholding)).toMatchObject({ events: '', exitCode: 2 });
    expect(await qed(line)).toMatchObject({ events: '23', exitCode: 0 });
  }));

it('does not hide a withheld match that precedes the last events', () =>
  withLog(async (qed, cursor, { url }) => {
    const body = JSON.stringify({ tenant: 'acme', rules: [{ name: 'n', pointer: '/n', type: 'value' }] });
    await httpRequest(`${url}/rules`, { body, apiKey: API_KEY });
    for (const [i, length] of [20, 1].entries()) {
      const event = JSON.stringify({ id: `event-${i + 2}`, n: [...Array(length).keys()] });
      await qed(`add --tenant acme --event ${event}`);
    }
    const line = 'search --tenant acme n:0 -n 5';
    expect(await qed(line)).toMatchObject({ events: '32', exitCode: 0 });
    expect(await qed(line, withholding)).toMatchObject({ events: '3', exitCode: 2 });
    expect(await qed(`${line} --cursor ${cursor}`, withholding)).toMatchObject({ events: '', exitCode: 2 });
  }));

it('rejects an export with invalid UTF-8 in place of a replacement character', () =>
  withLog(async (qed, path, { vkey }) => {
    await qed('add --event \ufffd');
    await qed(`search --save ${path}`);
    expect(await qed(`verify ${path} --vkey ${vkey}`)).toMatchObject({ exitCode: 0 });
    writeFileSync(
      path,
      Buffer.from(readableText(readFileSync(path, 'utf8')))
        .toString('latin1')
        .replace('\xef\xbf\xbd', '\xe9'),
      'latin1',
    );
    expect((await qed(`verify ${path} --vkey ${vkey}`)).err).toContain('not UTF-8');
  }));

/** The versions of the lines that have a checkpoint, each with that checkpoint's size. */
const checkpointsOf = (lines: readonly FeedLine[]) =>
  lines.flatMap(({ version, checkpoint }) =>
    checkpoint ? [[version, Number(checkpoint.split('\n')[1])]] : [],
  );

const parseLines = (out: string) =>
  out
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as FeedLine);

it('carries a checkpoint once in each run, and none that it has not verified', () =>
  withLog(async (qed, cursor, { url, vkey }) => {
    const client = createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey });
    await client.addBulk(Array.from({ length: 600 }, (_, n) => ({ n, checkpoint: 'forged\n1\n' })));
    const line = `search --cursor ${cursor} --format ndjson`;
    const lines = parseLines((await qed(line)).out);
    const carrier = lines.find(({ checkpoint }) => checkpoint)!;
    expect(checkpointsOf(lines)).toEqual([[carrier.version, 604]]);
    expect(carrier.version).toBeLessThan(500);
    expect(carrier.checkpoint).toBe((await client.head())!.checkpoint);
    await client.add('event-4');
    expect(checkpointsOf(parseLines((await qed(line)).out))).toEqual([[604, 605]]);

    const unverified = createClient({ endpoints: [url], apiKey: API_KEY, trust: 'none' }).search('');
    await unverified.count();
    expect(unverified.status.checkpoint).toBeUndefined();
  }));

it('carries a checkpoint for the events that precede a withheld payload', () =>
  withLog(async (qed, cursor) => {
    const { out } = await qed(`search --cursor ${cursor} --format ndjson`, withholding);
    expect(checkpointsOf(parseLines(out))).toEqual([[1, 4]]);
  }));

it('carries the checkpoint that has the quorum of witnesses', () =>
  withLog(async (qed, cursor, { url, vkey }) => {
    const cosigner = witness(51);
    writeFileSync(`${cursor}.trust`, `log ${vkey}\nwitness w ${formatVkey(cosigner.verifier)}\nquorum w\n`);
    let cosigned = '';
    // Only a later, published snapshot has the cosignature.
    const transport: Transport = async (method, path, ...rest) => {
      if (!path.includes('/snapshots?')) return fetchTransport()(method, path, ...rest);
      await qed('add --event event-4');
      const response = await fetchTransport()(method, `${url}/snapshots/latest`, ...rest);
      const latest = fieldsOf(decodeJson(response.bytes));
      const note = String(latest['checkpoint']);
      cosigned = addSignatures(note, cosigner.cosign(parseCheckpoint(parseNote(note).text), 1));
      const snapshots = [{ ...latest, checkpoint: cosigned }];
      return { ...response, bytes: Buffer.from(JSON.stringify({ snapshots })) };
    };
    const { out } = await qed(`search --cursor ${cursor} --format ndjson --trust ${cursor}.trust`, transport);
    expect(parseLines(out).at(-1)).toMatchObject({ version: 3, checkpoint: cosigned });
  }));
