// Plausible mistakes must not lose data or get a verified answer to another question.
import { readFileSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { createClient } from '../../src/client/index-node.ts';
import { fetchTransport, type Transport } from '../../src/client/transport/transport.ts';
import {
  API_KEY,
  useMemoryServer,
  withMemoryServer,
  type MemoryServer,
} from '../../testutils/fixtures/memory-server.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';

const withLog = useMemoryServer();
const fileOf = ({ directory }: MemoryServer) => join(directory, 'file');
const clientOf = ({ url, vkey }: MemoryServer) =>
  createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey });

function qed(log: MemoryServer, line: string, transport = fetchTransport()) {
  const words = line.replace('FILE', fileOf(log)).split(' ');
  return runQed([...words, '-e', log.url, '-k', API_KEY, '--trust', log.vkey], { network: { transport } });
}

beforeAll(() =>
  withLog(async (log) => {
    const client = clientOf(log);
    for (const n of [0, 1, 2]) await client.add({ verb: 'delete', n }, { labels: ['actor:alice'] });
    await client.addBulk(
      Array.from({ length: 101 }, (_, n) => `${n}`),
      { labels: Array.from({ length: 101 }, () => ['many']) },
    );
    await client.add('hello', { tenant: 'acme' });
  }),
);

beforeEach(() => withLog((log) => rm(fileOf(log), { force: true })));

it.each([
  'search --save',
  'client get --save',
  'client incremental --start 0 --end 1 --save',
  'client membership --event 1 --save',
  'client membership --event 1 --save-tlog-proof',
  'add new --save',
  'add new --save-receipt',
  'erase --query new --reason r --yes --save',
])('%s fills an empty file, but refuses to replace a proof before any request', (command) =>
  withMemoryServer(async (log) => {
    await clientOf(log).addBulk(['1', 'new']);
    writeFileSync(fileOf(log), '');
    expect(await qed(log, `${command} FILE`)).toMatchObject({ exitCode: 0 });
    const kept = readFileSync(fileOf(log), 'utf8');
    let requests = 0;
    const { exitCode, err } = await qed(log, `${command} FILE`, (...request) => {
      requests++;
      return fetchTransport()(...request);
    });
    expect([exitCode, err, requests]).toEqual([64, expect.stringContaining('already exists'), 0]);
    expect(readFileSync(fileOf(log), 'utf8')).toBe(kept);
  }),
);

it.each(['search', 'client get'])('%s --save keeps a file that appears meanwhile', (command) =>
  withLog(async (log) => {
    const { err } = await qed(log, `${command} --save FILE`, (...request) => {
      writeFileSync(fileOf(log), 'my log');
      return fetchTransport()(...request);
    });
    expect([err, readFileSync(fileOf(log), 'utf8')]).toEqual([
      expect.stringMatching(/already\s+exists/),
      'my log',
    ]);
  }),
);

it('refuses one file for two proofs', () =>
  withLog(async (log) => {
    const result = await qed(log, `add twice --save FILE --save-receipt ${fileOf(log)}`);
    expect(result).toMatchObject({ out: '', exitCode: 64 });
  }));

it('does not accept a part of the result for a named query', () =>
  withLog(async (log) => {
    for (const bound of [
      '-n 2',
      '-n 2 --order desc',
      '--since 1',
      '--until 1',
      '--since 2999-01-01',
      '--until 2001-01-01',
    ]) {
      await qed(log, `search --default-tenant label:actor:alice ${bound} --save FILE`);
      for (const named of ['--query label:actor:alice', '--label actor:alice'])
        expect(await qed(log, `verify FILE ${named}`)).toMatchObject({ out: '', exitCode: 2 });
      expect((await qed(log, 'verify FILE')).exitCode).toBe(0);
      await rm(fileOf(log));
    }
  }));

it.each(['"limit":100', '"limit":0', '"to":99'])(
  'rejects a file that is cut off after an edit to %s',
  (edit) =>
    withLog(async (log) => {
      await qed(log, 'search --default-tenant label:many --save FILE');
      const [header = '', page = ''] = readFileSync(fileOf(log), 'utf8').split(/(?<=\n)/);
      writeFileSync(fileOf(log), header.replace(edit.replace(/\d+/, 'null'), edit) + page);
      const exitCode = edit === '"limit":100' ? 2 : 1;
      expect(await qed(log, 'verify FILE --query label:many')).toMatchObject({ out: '', exitCode });
    }),
);

it('explains why a file cannot prove the field query that saved it', () =>
  withLog(async (log) => {
    await qed(log, 'search --default-tenant actor:alice --save FILE');
    const { err, exitCode } = await qed(log, 'verify FILE --query actor:alice');
    expect(err).toContain('For a complete export');
    expect(exitCode).toBe(2);
  }));

it('saves the whole result of a label that grows meanwhile', () =>
  withLog(async (log) => {
    const busy: Transport = async (...request) => {
      await clientOf(log).add('more', { labels: ['busy'] });
      return fetchTransport()(...request);
    };
    await qed(log, 'search --default-tenant label:busy --save FILE', busy);
    expect((await qed(log, 'verify FILE --query label:busy')).exitCode).toBe(0);
  }));

it.each([
  ['out', 'Query: label:actor:alice\n'],
  ['err', 'rows show log time'],
] as const)('verify writes to %s: %s', (stream, text) =>
  withLog(async (log) => {
    await qed(log, 'search --default-tenant label:actor:alice -n 3 --until 2 --save FILE');
    expect((await qed(log, 'verify FILE --query label:actor:alice --show-events'))[stream]).toContain(text);
  }),
);

it.each([
  ['--default-tenant --since 2001-01-01 --verbose', /by event time since/, 0],
  ['--until 2001-01-01 --verbose', /by event time until/, 0],
  [
    'vreb:delete --count',
    /^Note: no event has the field "vreb"; 3 have "verb", which adds 3:\n {2}qed search verb:delete --count /m,
    0,
  ],
  ['NOT\tvreb:delete --json', /^Note: .* which excludes 3:\n {2}qed search 'NOT verb:delete' /m, 0],
  ['tenant:acme', /--tenant/, 0],
  ['writer:local:default', /no event has the field "writer"; filter a CSV export/, 0],
  ['--since 900', /The log ends at version/, 0],
  ['--since 20260302', /--since: 20260302 is read as a version/, 64],
  ['--until 1772409600', /--until: 1772409600 is read as a version/, 64],
  ['--since 20260302 --cursor FILE', /is read as a version/, 64],
])('explains search %s', (line, message, exitCode) =>
  withLog(async (log) => {
    const err = expect.stringMatching(message) as string;
    expect(await qed(log, `search ${line}`)).toMatchObject({ err, exitCode });
  }),
);

it('selects with --strict only whole values', () =>
  withLog(async (log) => {
    await clientOf(log).addBulk(['{"who":"Ann"}', '{"who":"Mary Ann"}']);
    const count = async (flags: string) => Number((await qed(log, `search who:ann --count${flags}`)).out);
    expect([await count(''), await count(' --strict')]).toEqual([2, 1]);
  }));

it('reads a term with several colons as text only if it is quoted or cannot be a field', () =>
  withMemoryServer(async (log) => {
    const count = async (query: string) => Number((await qed(log, `search ${query} --count`)).out);
    await clientOf(log).add({ user: 'system:node:x', ip: '2001:db8::1:5' });
    await clientOf(log).add({ user: 'eve', agent: 'user:system:node:y' });
    for (const query of ['"system:node:x"', '"system:*:x"', '2001:db8::1:5', 'user:system:node:x'])
      expect([query, await count(query)]).toEqual([query, 1]);
    for (const query of ['user:system:node:y', '.system:node:x', 'label:system:node:x', '.ip=2001:db8'])
      expect([query, await count(query)]).toEqual([query, 0]);
    expect((await qed(log, 'search system:node:x')).err).toMatch(
      /1 more event contains .* OR "system:node:x"/s,
    );
    // The index skips a covered event, so a scan must not match it either.
    await qed(log, 'rules set --preset cloudtrail');
    await clientOf(log).add({ message: 'actor:a:b' });
    expect([await count('actor:a:b'), await count('actor:a:b\tOR\tnothing')]).toEqual([0, 0]);
  }));

it.each(['10.0.0.1:22', '06:55', 'https://example.org/a'])('finds %s without quotes', (text) =>
  withLog(async (log) => {
    await clientOf(log).add(`seen at ${text} today`);
    expect((await qed(log, `search ${text} --count`)).out).toBe('1\n');
  }),
);

it('imports saved matches into their tenant', () =>
  withLog(async (log) => {
    await qed(log, 'search hello --save FILE');
    expect(await qed(log, 'import FILE --format export')).toMatchObject({ exitCode: 0 });
    expect((await qed(log, 'search hello --tenant acme --count')).out).toBe('2\n');
  }));

it('says that the event was added if the key cannot read its proof', () =>
  withMemoryServer(async (log) => {
    const key = (await qed(log, 'key create writer --scope append')).out.trim();
    const { err } = await runQed(['add', 'a', '--save', fileOf(log), '-e', log.url, '-k', key], {
      network: { transport: fetchTransport() },
    });
    expect(err).toMatch(/Do not add it again[^]*--save-receipt/);
  }));

// Commands say when text, or a missing time, decides a result.
describe('notes on meaning', () => {
  function qed({ url, vkey }: MemoryServer, line: string, records: readonly unknown[] = []) {
    const stdin = Buffer.from(
      records.map((one) => (typeof one === 'string' ? one : JSON.stringify(one))).join('\n'),
    );
    return runQed([...line.split(' '), '-e', url, '-k', API_KEY, '--trust', vkey], { stdin });
  }

  it('reports undated events, and dates them once the advice is followed', () =>
    withMemoryServer(async (log) => {
      const records = [{ published: '2022-11-02T12:00:00Z' }, { happened: '2022-11-02T08:59:26' }];
      const count = async () =>
        Number((await qed(log, 'search --since 2022-11-02 --until 2022-11-02 --count')).out);
      expect((await qed(log, 'import', records)).err).toMatch(/1 of 2 events.* --date date=\/happened/s);
      expect(await count()).toBe(1);
      expect((await qed(log, 'rules set --date date=/happened')).err).toMatch(
        /1 of 2 recent.*\n {2}qed rules set --date date=\/happened --date date=\/published --endpoint/,
      );
      expect(await count()).toBe(2);
      expect((await qed(log, 'import', records)).err).toMatch(
        /1 of 2 events.* --date date=\/happened --date date=\/published/s,
      );
      expect(await count()).toBe(3);
      expect((await qed(log, 'rules set --date date=/happened --date date=/published')).err).not.toContain(
        'warning',
      );
      expect(await count()).toBe(4);
      expect((await qed(log, 'import', records)).err).not.toContain('Note');
    }));

  it('counts the fields of lines, and denies no field that an early event has', () =>
    withMemoryServer(async (log) => {
      await qed(log, 'import', [
        { actor: 'ann', msg: 'rhost=a' },
        { log: '{"rhost":"a"}' },
        { agent: 'rhost=a' },
      ]);
      await qed(log, 'import', Array<string>(1_100).fill('sshd: ruser= rhost=b'));
      expect((await qed(log, 'search rhost:* --count-by rhost')).out).toMatch(/1,?100\s+b\s+2\s+a/);
      expect((await qed(log, 'search actor:mallory --count')).err).not.toContain('Note');
    }));

  it('lists the events of an erasure that text decides, in both directions', () =>
    withMemoryServer(async (log) => {
      const logins = [{ mfa: true }, { agent: 'curl mfa=true' }, { msg: 'mfa=true' }, {}];
      await qed(
        log,
        'import',
        logins.map((one) => ({ action: 'login', ...one })),
      );
      await qed(log, 'import', ['login mfa=true']);
      const preview = async (query: string) =>
        (await qed(log, `erase --query ${query} --reason 17 --dry-run`)).out;
      const plain = await preview('mfa=true');
      const negated = await preview('login\tNOT\tmfa=true');
      expect(plain).toMatch(/^Selected: 1 event .* message \(version 2\)/m);
      expect(plain).toMatch(/^Not erased: 1 event .* not as a field \(version 1\)/m);
      expect(negated).toMatch(/^Not erased: 1 event .* message \(version 2\)/m);
      expect(negated).toMatch(/^Selected: 1 event .* not as a field \(version 1\)/m);
    }));
});

it.each(['', ' --json', ' --quick', ' --quick --json', ' --strict'])(
  'notes a field to count by that no match has%s',
  (flags) =>
    withLog(async (log) => {
      const notesOn = async (field: string) => (await qed(log, `search --count-by ${field}${flags}`)).err;
      expect(await notesOn('vreb')).toContain('Note: no match has the field "vreb"');
      expect(await notesOn('verb,n')).toContain('count by each field separately');
      expect(await notesOn('tenant')).toContain('so search each tenant separately');
      expect(await notesOn('writer')).toContain("an event's writer is not one of its fields");
      expect(await notesOn('verb')).not.toContain('Note');
    }),
);

it('says how it reads a year', () =>
  withMemoryServer(async (log) => {
    expect((await qed(log, 'search --since 2024')).err).toContain(
      'is read as a version, but the log is empty',
    );
    for (let i = 0; i < 3; i++) await clientOf(log).addBulk(new Array<string>(675).fill('a'));
    for (const flags of ['--since 2024 --json', '--until 2024 --count', '--since 2024 --cursor FILE'])
      expect((await qed(log, `search ${flags}`)).err).toMatch(/^Note: --\w+: 2024 is read as a version/m);
    for (const path of ['/search', '/search/stats']) {
      const headers = { 'api-key': API_KEY, 'content-type': 'application/json' };
      const response = await fetch(log.url + path, { method: 'POST', headers, body: '{"until":2024}' });
      expect(await response.text()).toContain('until: 2024 is read as milliseconds');
    }
  }));

it('finds nothing in an empty log, with the verdict PARTIAL', () =>
  withMemoryServer(async (log) => {
    const outputs = ['--tenant acme', '--count', '--count-by a', '--histogram', '--sort time'];
    for (const flags of [...outputs, ...outputs.map((one) => `${one} --quick`), '--cursor FILE']) {
      const { err, exitCode } = await qed(log, `search login ${flags}`);
      expect([flags, err, exitCode]).toEqual([
        flags,
        expect.stringContaining('PARTIAL: the node reports that the log is empty'),
        0,
      ]);
    }
  }));

it('does not claim that a node which was never asked reports no matches', () =>
  withLog(async (log) => {
    expect((await qed(log, 'search delete --quick -n 0')).err).toContain('PARTIAL: nothing was searched');
    expect((await qed(log, 'search absent --quick')).err).toContain('the node reports 0 matches');
  }));

it('does not accuse the node of withholding the tenant secret', () =>
  withLog(async (log) => {
    const { err } = await qed(log, 'search delete --system');
    expect(err).toContain('1 digest-only event could not be searched');
    expect(err).not.toContain('withheld');
  }));

it.each([[`--tenant-key ${'0'.repeat(32)}`, '--tenant-key requires --tenant']])(
  'names the flag that %s lacks',
  (flag, message) =>
    withLog(async (log) => {
      expect((await qed(log, `search ${flag}`)).err).toContain(message);
    }),
);
