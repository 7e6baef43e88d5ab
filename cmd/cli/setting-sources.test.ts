import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';

function errorOf(line: string, env: Record<string, string>, config: object): Promise<string> {
  return withTempDir(async (directory) => {
    const path = join(directory, 'qed.json');
    writeFileSync(path, JSON.stringify(config));
    Object.assign(process.env, env);
    try {
      const { out, err } = await runQed([...line.split(' '), '--config', path]);
      return (out + err).replaceAll(path, 'FILE');
    } finally {
      for (const name of Object.keys(env)) Reflect.deleteProperty(process.env, name);
    }
  });
}

it.each([
  ['search', { QED_TRUST: 'absent' }, {}, '--trust comes from QED_TRUST'],
  ['search --json', { QED_VKEY: 'absent' }, { trust: 'other' }, '--trust comes from QED_VKEY'],
  ['search', {}, { vkey: 'absent' }, '--trust comes from FILE'],
  [
    'search',
    { QED_TRUST: 'a', QED_VKEY: 'b' },
    {},
    'QED_TRUST and QED_VKEY are the same setting\n     Unset QED_VKEY.',
  ],
  ['search', {}, { tennant: 'a' }, '--tennant comes from FILE'],
  ['search', {}, { tenant: '' }, '--tenant comes from FILE'],
  ['search', {}, { json: 1 }, 'FILE: json: expected true or false'],
  ['retention set', {}, { minimumAge: '3' }, '--minimum-age comes from FILE'],
  ['start', { QED_LOG: 'loud' }, {}, '--log comes from QED_LOG'],
  ['generate keypair -o absent/key.pem', { QED_ORIGIN: 'a b' }, {}, '--origin comes from QED_ORIGIN'],
  ['member remove a', { QED_TRUST: 'absent' }, {}, 'QED_TRUST: absent cannot be read'],
])('names the source of a setting: %s %j %j', async (line, env, config, expected) => {
  expect(await errorOf(line, env, config)).toContain(expected);
});

it.each([
  ['search --vkey absent', { QED_TRUST: 'other' }, { trust: 'other' }],
  ['search -e ftp://a', { QED_ENDPOINT: 'other' }, {}],
  ['search --trust absent', { QED_TENANT: 'absent' }, {}],
])('blames no variable or file for a flag: %s', async (line, env, config) => {
  const error = await errorOf(line, env, config);
  expect(error).toContain('error: --');
  expect(error).not.toContain('comes from');
});
