import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { readableText } from '../../testutils/reference/compact.ts';
import { fieldOf, fieldsOf } from '../../src/core/base/json.ts';
import { type TransportResponse } from '../../src/client/transport/transport.ts';
import { countVersions } from '../../src/core/protocol/system-events/erasure.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs, withApi } from '../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../testutils/fixtures/bound-key.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { type TestApi } from '../../testutils/fixtures/test-node.ts';
import { confirm, showProgress } from './preview.ts';
import { splitErasures } from '../../src/client/erasure/ranges.ts';

const HOUR = 3_600_000;
const label = 'actor:alice';

async function setUp(api: TestApi, directory: string, clock: { lagMs: number }) {
  const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
  const key = await createBoundKey(api, 'acme', ['erase', 'read']);
  const client = clientOf(api, { apiKey: 'admin' });
  const file = join(directory, 'proof.json');
  const trust = `--vkey ${api.node.identity.signer.vkey}`;
  return {
    api,
    client,
    clock,
    file,
    add: async (text: string, tenant = 'acme', labels = [label]) =>
      (await client.add(text, { tenant, labels })).version,
    erase: (flags = '--query alice --yes', apiKey = key, endpoint = url) => {
      if (statSync(file, { throwIfNoEntry: false })?.isFile()) rmSync(file);
      return runQed(
        `erase -e ${endpoint} -k ${apiKey} ${trust} --reason r --save ${file} ${flags}`.split(' '),
      );
    },
    verify: (request = '') => runQed(`verify ${file} ${trust}${request}`.split(' ')),
  };
}

function withLog(work: (setup: Awaited<ReturnType<typeof setUp>>) => Promise<void>): Promise<void> {
  const clock = { lagMs: 2 * HOUR };
  return withApi({ now: () => Date.now() - clock.lagMs, api: { access: administrators('admin') } }, (api) =>
    withTempDir(async (directory) => work(await setUp(api, directory, clock))),
  );
}

it('says in the preview and the proof that it relies on the index, unless it scans', () =>
  withLog(async ({ add, erase, verify }) => {
    const query = `--tenant acme --query label:${label} --yes`;
    for (const scans of [false, true]) {
      await add('alice');
      const { err, out } = await erase(scans ? `${query} --no-quick` : query, 'admin');
      const texts = [err, out, (await verify()).out].map((text) => text.replaceAll(/\s+/g, ' '));
      expect(texts.map((text) => text.includes('by the index'))).toEqual([!scans, !scans, !scans]);
    }
  }));

it('names every kind of selection in the proof, and assumes none for a file without one', () =>
  withLog(async ({ add, erase, verify, file }) => {
    for (const [flags, selected] of [
      ['--tenant acme --query alice --quick', 'by a quick search'],
      ['--query alice --quick', 'by a quick search'],
      ['--tenant acme --query alice --no-quick', 'by a scan'],
      ['--query alice', 'by a scan'],
    ]) {
      await add('alice');
      await erase(`${flags} --yes`, 'admin');
      expect((await verify()).out).toContain(`Selected: ${selected}`);
    }
    writeFileSync(file, readFileSync(file, 'utf8').replace('"selectedBy":"scan"', ''));
    expect((await verify()).out).toContain('Selected: the file does not say how');
  }));

it('says how many of the matches are already erased', () =>
  withLog(async ({ add, erase }) => {
    for (const text of ['alice', 'alice']) await add(text);
    await add('bob', 'acme', []);
    const preview = async () => (await erase('--tenant acme --query * --dry-run', 'admin')).out;
    expect(await preview()).not.toContain('Already erased');
    await erase();
    expect(await preview()).toMatch(/Found 3 matches.*Already erased: 2 payloads\.\nTo erase: 1 payload/s);
  }));

it('previews, requires confirmation, stays in its tenant, and logs nothing when repeated', () =>
  withLog(async ({ api: { node }, add, erase, verify, file }) => {
    const versions = [
      await add('alice'),
      await add('alice', 'globex'),
      await add('b', 'acme', []),
      await add('to Alice'),
    ];
    const last = versions[3]!;
    const dry = await erase('--query alice --dry-run');
    expect(dry.out).toMatch(
      /2 payloads in 1 tenant.*to Alice\nBy actor:\n {2}alice \(2 events\)\nIndexed fields .*: actor\./s,
    );
    for (const flags of [
      '--query alice',
      '--version 0 --dry-run',
      '--version 0 --query a',
      '--query * --yes',
      '--query \t --yes',
    ])
      expect(await erase(flags, 'admin')).toMatchObject({ exitCode: 64 });
    expect([dry.exitCode, node.reader.version, existsSync(file)]).toEqual([0, last, false]);
    for (const count of [2, 0]) {
      const { exitCode, out } = await erase();
      expect(out).toContain(`Erased ${count} payloads`);
      expect([exitCode, node.reader.version]).toEqual([0, last + 1]);
      expect((await verify()).out).toContain('Erasures: 1\nVersions named: 2');
    }
    expect(await erase('--query * --tenant globex --yes', 'admin')).toMatchObject({ exitCode: 0 });
    expect(versions.map(node.reader.erasedBy)).toEqual([last + 1, last + 2, undefined, last + 1]);
  }));

it('counts the selected events by actor', () =>
  withLog(async ({ add, erase }) => {
    for (const id of ['ann', 'bob\n', 'ann'])
      await add(JSON.stringify({ actor: { id }, to: 'ann' }), 'acme', []);
    await add('ann', 'acme', []);
    expect((await erase('--query ann --dry-run')).out).toContain(
      'each of them did):\n  ann (2 events)\n  bob\\n (1 event)\n  and 1 event without an actor',
    );
    expect(JSON.parse((await erase('--query ann --dry-run --json')).out)).toMatchObject({
      actors: { missing: 1 },
    });
  }));

it('erases every mention of a word, but no longer word', () =>
  withLog(async ({ api: { node }, add, erase }) => {
    const mentions = [
      await add('{"home":"/home/ada/"}'),
      await add('{"roles":{"Ada":"admin"}}'),
      await add('labelled', 'acme', ['user:ada']),
      await add('Zoe\u0308 signed in'),
      await add('用户张伟登录'),
    ];
    const others = [await add('{"salt":"07ada1"}'), await add('Canada'), await add('Adam')];
    const erased = () => [...mentions, ...others].filter((one) => node.reader.erasedBy(one) !== undefined);
    expect(await erase('--yes --query Ada\tOR\tZoë\tOR\t张伟')).toMatchObject({ exitCode: 0 });
    expect(erased()).toEqual(mentions);
    await erase('--yes --query ada*');
    expect(erased()).toEqual([...mentions, others[2]]);
  }));

it('lists the longer identifiers that it does not erase', () =>
  withLog(async ({ add, erase }) => {
    for (const text of ['ann@ex.com x.ann@ex.com', 'to jo.ann@ex.com.', '{"jo.ann@ex.com":1}'])
      await add(text);
    for (const text of ['2001:db8::1', '2001:db8::1:5']) await add(text);
    const query = '--query ann@ex.com\tOR\t2001:db8::1';
    const list = /Not erased.*\n {2}jo.ann@ex.com \(2 events\)\n {2}2001:db8::1:5 \(1 event\)\n(?! )/;
    const preview = await erase(`${query} --dry-run`);
    expect(preview.out).not.toContain('Not checked');
    expect((await erase(`${query} --dry-run --quick`)).out).toMatch(
      /\(at least \d events?\)\nNot checked: whether more events .* longer identifier/,
    );
    expect((await erase('--query nn --dry-run --quick')).out).toContain('Not checked: whether any events');
    const { out, err } = await erase(`${query} --yes`);
    expect(out).toContain('Erased 2 payloads');
    for (const text of [preview.out, err, out]) expect(text).toMatch(list);
    expect((await erase(`${query} --json`)).out).toContain('jo.ann@ex.com');
  }));

it('erases encoded forms, and lists what only a search finds', () =>
  withLog(async ({ api, add, erase }) => {
    const selected = [
      await add('GET /reset?email=ann%40ex.com'),
      await add(JSON.stringify({ body: String.raw`{"name": "Zo\u00eb"}` })),
      await add('{"name":"ann"}'),
    ];
    const other = await add('{"name":"Mary Ann"}');
    const query = '--query ann@ex.com\tOR\tZoë\tOR\tname:Ann';
    expect(JSON.parse((await erase(`${query} --dry-run --json`)).out)).toMatchObject({
      matches: 3,
      spared: { count: 1, versions: [other] },
    });
    expect((await erase(`${query} --yes`)).out).toMatch(/strictly.*Not erased: 1 event.*Mary Ann/s);
    expect([...selected, other].filter((one) => api.node.reader.erasedBy(one) !== undefined)).toEqual(
      selected,
    );
  }));

it('lists the other events with the value of a field term, and a query that erases them', () =>
  withLog(async ({ api, add, erase }) => {
    const exact = await add('{"email":"ann@ex.com"}');
    const others = [
      await add('{"email":"Ann@Ex.com"}'),
      await add('{"email":"ann%40ex.com"}'),
      await add('{"user":{"email":"ann@ex.com"}}'),
    ];
    const all = [exact, ...others, await add('{"email":"jo.ann@ex.com"}')];
    const erased = () => all.filter((one) => api.node.reader.erasedBy(one) !== undefined);
    const { out, err } = await erase('--query email=ann@ex.com --yes');
    expect(erased()).toEqual([exact]);
    for (const text of [out, err]) {
      expect(text).toContain(
        `3 events with a value of the query in another spelling or place (versions ${others.join()})`,
      );
      expect(text).toContain('jo.ann@ex.com (1 event)');
    }
    const query = /use the query: (.*)/.exec(out)![1]!.replaceAll(' ', '\t');
    expect(JSON.parse((await erase(`--query ${query} --yes --json`)).out)).toMatchObject({
      elsewhere: { count: 0, isComplete: true },
    });
    expect(erased()).toEqual([exact, ...others]);
    const long = await erase(`--query email=${'x'.repeat(2_000)} --dry-run`);
    expect([long.exitCode, long.out]).toEqual([0, expect.stringContaining('Not checked: whether other')]);
  }));

it('erases nested encodings, and shows the escape of a name that it does not erase', () =>
  withLog(async ({ add, erase }) => {
    const json = JSON.stringify({ msg: 'Dear\nAnn Lee' });
    for (const text of [JSON.stringify({ body: json }), '/?next=%2Fu%3Fe%3Dann%2540ex.com', `app: ${json}`])
      await add(text);
    const { out } = await erase('--query Ann*Lee\tOR\tann@ex.com --yes');
    expect(out).toContain('Erased 2 payloads');
    expect(out).toContain(String.raw`\nAnn (1 event)`);
  }));

it('rejects a query that names nothing, a reason that matches it, and an unknown tenant', () =>
  withLog(async ({ add, erase }) => {
    await add('alice');
    for (const [flags, cause] of [
      ['--query nobody\tOR\t""', 'names nothing to erase'],
      ['--query **', 'names nothing to erase'],
      ['--query=-nobody', 'names nothing to erase'],
      ['--query alice\tOR\tR', 'the reason contains'],
      ['--query alice --tenant acmee', 'the tenant "acmee" has no events'],
    ] as const) {
      const { exitCode, err } = await erase(`${flags} --yes`, 'admin');
      expect([flags, exitCode, err]).toEqual([flags, 64, expect.stringContaining(cause)]);
    }
  }));

it('counts erased payloads in the headline of a report', () =>
  withLog(async ({ api, add, erase, verify, file }) => {
    await add('alice');
    await erase();
    const trust = api.node.identity.signer.vkey;
    const search = `search label:${label} --tenant acme -k admin --trust ${trust} --save ${file}`;
    rmSync(file);
    await runQed([...search.split(' '), '-e', api.app.listeningOrigin]);
    await verify(` --tenant acme --report ${file}.html`);
    expect(readFileSync(`${file}.html`, 'utf8')).toContain('; 1 event erased or expired');
  }));

it('accepts only "yes" from a terminal', async () => {
  const ask = (line: string, isStdinTerminal = true) =>
    confirm(
      { erasable: 1 },
      { stdin: Readable.from([Buffer.from(line)]), isStdinTerminal, err: () => undefined },
    );
  await ask('yes\n');
  await expect(ask('\n')).rejects.toThrow('not confirmed');
  await expect(ask('yes\n', false)).rejects.toThrow('not confirmed');
});

it('respects holds and the minimum age, resumes, and proves the erasures of all runs', () =>
  withLog(async ({ api, add, erase, verify, file, clock }) => {
    await postAs(api, 'admin', '/retention', { tenant: 'acme', minimumAgeMs: HOUR });
    await postAs(api, 'admin', '/retention', { hold: true });
    await add('alice', 'globex');
    await add('alice');
    const held = await erase();
    expect(held.out).toContain('not erased: legal hold');
    expect([held.exitCode, existsSync(file)]).toEqual([2, false]);
    await postAs(api, 'admin', '/retention', { hold: false });
    // By the log's clock, the second event is still too young.
    expect((await erase(undefined, 'admin')).out).toMatch(
      /^Erased 1 .*has not reached the minimum age, and will at \d{4}-\d\d-\d\dT/s,
    );
    clock.lagMs = 0;
    await add('young alice');
    const { exitCode, out } = await erase(undefined, 'admin');
    expect([exitCode, out]).toEqual([2, expect.stringContaining('1 payload not erased: minimum age')]);
    expect((await verify()).out).toContain('Erasures: 2\n');
  }));

it('accepts only unchanged erasures as a proof of erasure, and proves no query with it', () =>
  withLog(async ({ client, add, erase, verify, file }) => {
    await add('alice');
    let matches = '';
    for await (const line of client.search('alice', { allTenants: true, order: 'asc' }).save())
      matches += line;
    await erase();
    expect((await verify()).err).toMatch(/OK: proof that these erasures are logged.*that no copy remains/s);
    expect((await verify(' --query alice')).exitCode).toBe(2);
    const proof = readFileSync(file, 'utf8');
    for (const forged of [
      proof.replace(String.raw`\"r\"`, String.raw`\"x\"`),
      proof.split('\n').toSpliced(1, 1).join('\n'),
      matches.replace('"matches"', '"erasure"').replace(/"request":\{.*?\}/, '"request":{}'),
    ]) {
      writeFileSync(file, forged);
      expect((await verify()).exitCode).toBe(1);
    }
  }));

it('prints one JSON document and exits with 2 if the proof cannot be written', () =>
  withLog(async ({ add, erase, file }) => {
    await add('alice');
    mkdirSync(file);
    const { exitCode, out } = await erase('--query alice --yes --json');
    expect([exitCode, JSON.parse(out)]).toMatchObject([2, { erased: 1, verified: false }]);
  }));

it('erases nothing if a payload is withheld', () =>
  withLog(async ({ api, add }) => {
    await add('alice');
    const last = await add('hidden');
    const inject = injectTransport(api.app);
    const withhold = (_: string, value: unknown): unknown =>
      fieldOf(value, 'event') === 'hidden'
        ? { ...fieldsOf(value), event: undefined, labels: undefined, tenant: undefined }
        : value;
    const transport: typeof inject = async (...request) => {
      const response = await inject(...request);
      const json: unknown = JSON.parse(readableText(Buffer.from(response.bytes).toString()));
      return { ...response, bytes: Buffer.from(JSON.stringify(json, withhold)) };
    };
    const { exitCode, err } = await runQed('erase --query alice --reason r --yes -k admin'.split(' '), {
      network: { transport },
    });
    expect([exitCode, err, api.node.reader.version]).toEqual([
      2,
      expect.stringContaining('payload-withheld'),
      last,
    ]);
  }));

it('erases expired payloads that the index finds', () =>
  withLog(async ({ api, add, erase, clock }) => {
    await postAs(api, 'admin', '/retention', { lifetimeMs: HOUR });
    const version = await add('expired');
    clock.lagMs = 0;
    const { exitCode } = await erase(`--query ${label} --yes`);
    expect([exitCode, api.node.reader.erasedBy(version)]).toEqual([0, version + 1]);
  }));

it('rejects a final query that is older than the erasure that it confirmed', () =>
  withLog(async ({ api, add, erase }) => {
    await add('a');
    const inject = injectTransport(api.app);
    const recorded = new Map<string, TransportResponse>();
    // Replays the first response to the label query, and forwards everything else.
    const replay: RequestListener = (request, response) =>
      void buffer(request).then(async (body) => {
        const { method = '', url = '', headers } = request;
        const query = String(body).includes(label) ? url : undefined;
        const forwarded = headers as Record<string, string>;
        const reply =
          (query && recorded.get(query)) ||
          (await inject(method, `http://node${url}`, forwarded, body, new AbortController().signal));
        if (query) recorded.set(query, reply);
        response.writeHead(reply.status, reply.headers).end(reply.bytes);
      });
    const proxy = createServer(replay).listen(0, '127.0.0.1');
    try {
      await once(proxy, 'listening');
      const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
      const { exitCode, out } = await erase(`--query label:${label} --yes --json`, undefined, url);
      expect([exitCode, out]).toEqual([1, expect.stringContaining('head-rollback')]);
    } finally {
      proxy.close();
    }
  }));

it('says that a quick erasure is partial, and which tenants its proof covers', () =>
  withLog(async ({ api, add, erase, verify }) => {
    const gone = await add('gone', 'initech', []);
    await postAs(api, 'admin', '/erasures', { ranges: [[gone, gone]], reason: 'x', tenant: 'initech' });
    const versions = [await add('alice'), await add('to alice', 'globex'), await add('jo.alice', 'acme', [])];
    const { exitCode, out, err } = await erase('--query alice --quick --yes', 'admin');
    expect(err).toMatch(/Found 2 events .* the node's word.*\nNote: 1 erased event could not be searched/);
    expect(out).toMatch(/Erased 2 payloads.*PARTIAL.*Not erased: 1 event.*jo.alice/s);
    expect(out).not.toContain('Verified');
    expect([exitCode, versions.map((one) => api.node.reader.erasedBy(one) !== undefined)]).toEqual([
      0,
      [true, true, false],
    ]);
    expect((await verify()).out).toMatch(/Erasures: 2\n.*Tenants: only "acme", "globex"/s);
    expect((await erase('--query alice --yes', 'admin')).out).toContain('Verified: the log serves no');
    expect((await verify()).out).toMatch(/Erasures: 2\n(?!.*Tenants)/s);
  }));

it('keeps the errors and notes that need no scan in a quick erasure', () =>
  withLog(async ({ add, erase }) => {
    await add('{"email":"ann@ex.com","account":10.0}');
    await add('{"to":"ann@ex.com"}');
    const unknown = await erase('--query ann --quick --tenant acmee --yes', 'admin');
    expect([unknown.exitCode, unknown.err]).toEqual([64, expect.stringContaining('has no events')]);
    expect((await erase('--version 1 --quick')).exitCode).toBe(64);
    for (const [query, note] of [
      ['email="ann@*"', '\n  email:ann@*'],
      ['account=10', '\n  account=10 OR account=10.0'],
      ['email=ann@ex.com', '1 event with a value of the query in another spelling or place'],
    ] as const)
      expect((await erase(`--query ${query} --quick --dry-run`)).out).toContain(note);
  }));

it('mentions --quick once before a long scan, and shows the progress of a purge', () => {
  const shown: unknown[] = [];
  const context = {
    err: (line: string) => shown.push(line),
    progress: (...bar: unknown[]) => shown.push(bar),
  };
  for (const total of [99_999, 100_000])
    showProgress(context, total < 100_000)({ phase: 'searching', done: 0, total });
  expect(shown).toEqual([]);
  const show = showProgress(context, true);
  for (const done of [0, 1]) show({ phase: 'searching', done, total: 100_000 });
  show({ phase: 'purging', done: 1, total: 2 });
  expect(shown).toEqual([
    expect.stringContaining('--quick'),
    [0, 100_000],
    [1, 100_000],
    expect.stringContaining('archive'),
    [1, 2, 'segments'],
  ]);
});

it('splits versions by both limits of an erasure', () => {
  const split = (length: number, step: number) => splitErasures(Array.from({ length }, (_, at) => at * step));
  expect(split(10_002, 1)).toEqual([[[0, 9_999]], [[10_000, 10_001]]]);
  expect(split(2_001, 2).map(countVersions)).toEqual([1_000, 1_000, 1]);
});

it.each(['--query alice --yes', '--version 0'])('says that %s leaves a guessable digest', async (flags) => {
  for (const [event, guessable] of [
    ['alice', 1],
    [JSON.stringify({ user: 'alice', salt: 'c0ffee00'.repeat(4) }), 0],
  ] as const)
    await withApi({ api: { access: administrators('admin') } }, async (api) => {
      const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
      const client = clientOf(api, { apiKey: 'admin' });
      await client.add(event);
      await client.add('alice', { tenant: 'acme' });
      const { out, exitCode } = await runQed(`erase -e ${url} -k admin --reason r ${flags}`.split(' '));
      expect([exitCode, Number(/(\d+) events? of the default tenant/.exec(out)?.[1] ?? 0)]).toEqual([
        0,
        guessable,
      ]);
    });
});

it.each([
  ['email="ann@*"', 'email:ann@*'],
  ['Failed.*ann', '*Failed*ann*'],
  ['account=10', 'account=10 OR account=10.0'],
])('notes that %s does not select what %s does', (query, suggested) =>
  withLog(async ({ add, erase }) => {
    await add('{"email":"ann@ex.com","account":10.0,"message":"Failed login of ann"}');
    for (const flag of ['--dry-run', '--yes'])
      expect((await erase(`--query ${query} ${flag}`)).out).toContain(`\n  ${suggested}`);
    const preview = async (text: string): Promise<unknown> =>
      JSON.parse((await erase(`--query ${text.replaceAll(' ', '\t')} --dry-run --json`)).out);
    expect(await preview(query)).toMatchObject({ matches: 0, notes: [{ query: suggested }] });
    expect(await preview(suggested)).toMatchObject({ matches: 1, notes: [] });
  }),
);
