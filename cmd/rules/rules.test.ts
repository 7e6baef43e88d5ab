import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { runCommand, runQed } from '../../testutils/fixtures/run-client.ts';
import { API_KEY, withMemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { rulesCommand } from './rules.ts';

const RECORD = '{"user":{"username":"alice"},"verb":"get","at":"2026-03-01T23:30:00-01:00"}';
const rules = (line: string) => runCommand(rulesCommand, ['rules', ...line.split(' ')]);

it('logs, applies and verifies rules, with inheritance', () =>
  withMemoryServer(async ({ url, vkey }) => {
    const admin = `--endpoint ${url} -k ${API_KEY}`;
    const reader = `${admin} --vkey ${vkey} --json`;
    const show = async (more = ''): Promise<unknown> =>
      JSON.parse((await rules(`show ${reader}${more}`)).out);
    const qed = (line: string) => runQed(`${line} ${reader}`.split(' '));
    expect(await rules(`set actor=/user/username --date day=/at verb=/verb ${reader}`)).toMatchObject({
      exitCode: 0,
      err: '',
    });
    await qed(`client add --event ${RECORD}`);
    const found = await qed('search label:actor:alice label:day:2026-03-02');
    expect(JSON.parse(found.out)).toMatchObject({ events: [{ version: 1 }] });
    await qed('client add --event unparsed');
    expect(JSON.parse((await qed('search label:qed:unparsed')).out)).toMatchObject({ count: 1 });

    expect(await rules(`set --none --tenant acme ${admin}`)).toMatchObject({ exitCode: 0 });
    const defaults = {
      verified: true,
      rules: [{ name: 'actor' }, { name: 'verb' }, { name: 'day', type: 'date' }],
    };
    expect(await show()).toMatchObject(defaults);
    expect((await rules(`show ${admin}`)).out).toContain(
      'Verify: OK: the label rules and their history, by the index',
    );
    expect(await show(' --tenant globex')).toMatchObject(defaults);
    expect((await rules(`set --preset cloudtrail ${admin}`)).out).toMatch(
      /opaque identifiers[^]*their own rules: acme/,
    );
    expect(await show(' --tenant acme')).toMatchObject({
      verified: true,
      rules: [],
      history: [{ tenant: null }, { tenant: 'acme' }],
    });
  }));

it('previews labels and warns about ineffective rules', () =>
  withMemoryServer(async ({ directory, url, vkey }) => {
    const file = join(directory, 'sample');
    writeFileSync(file, `${RECORD}\n{"verb":"\\u001b[2J"}`);
    const { out, err, exitCode } = await rules(
      `test ${file} --preset kubernetes actor=/nobody --date day=/verb`,
    );
    expect(exitCode).toBe(0);
    expect(out).toContain('Record 1: actor:alice action:get qed:unindexed:day');
    expect(out).not.toContain('\u001b');
    expect(err).toContain('actor=/nobody matches nothing');
    expect(err).toContain('unreadable date in 2 of 2');
    expect(err).not.toContain('/user/username');

    const admin = `--endpoint ${url} -k ${API_KEY}`;
    await rules(`set v=/verb ${admin}`);
    expect((await rules(`test ${file} ${admin} --vkey ${vkey}`)).out).toContain('Record 1: v:get');
  }));

it.each(['set', 'set a', 'set a=user.name', 'set qed=/a', 'set a=/a --none', 'set --preset x'])(
  'rejects %s',
  async (line) => {
    expect((await rules(line)).exitCode).toBe(64);
  },
);
