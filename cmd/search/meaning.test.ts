// Commands say when text, or a missing time, decides a result.
import { API_KEY, withMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';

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
    const [plain, negated] = [await preview('mfa=true'), await preview('login\tNOT\tmfa=true')];
    expect(plain).toMatch(/^Selected: 1 event .* message \(version 2\)/m);
    expect(plain).toMatch(/^Not erased: 1 event .* not as a field \(version 1\)/m);
    expect(negated).toMatch(/^Not erased: 1 event .* message \(version 2\)/m);
    expect(negated).toMatch(/^Selected: 1 event .* not as a field \(version 1\)/m);
  }));
