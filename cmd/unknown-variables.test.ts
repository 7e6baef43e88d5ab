import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { type Options } from 'yargs';
import { readSources, ROOT } from '../testutils/project/sources.ts';
import { GROUPS, loadCommands } from './main.ts';
import { runHere } from './start/start.suite.ts';
import { type CommandNode } from './cli/command.ts';
import { toDashed } from './cli/settings.ts';
import { describeUnknownVariables, OPTION_NAMES } from './unknown-variables.ts';

const namesOf = ({ options = {}, commands = [] }: CommandNode): string[] => [
  ...Object.entries<Options>(options).flatMap(([name, { alias = [] }]) => [name].concat(alias)),
  ...commands.flatMap(namesOf),
];

it('lists the options of all commands', async () => {
  const names = (await loadCommands()).flatMap(namesOf).map(toDashed);
  expect(OPTION_NAMES).toEqual([...new Set(names)].sort());
});

it('warns of a misspelt variable, without its value, and loads no other command', async () => {
  const load = jest.spyOn(GROUPS['Record']!, 'start');
  try {
    expect(await runHere(['version'], { QED_APIKEY: 'secret', QED_HTTP_ADDR: ':1' })).toEqual({
      code: 0,
      errors: 'qed: warning: QED_APIKEY is not a setting, and is ignored. Did you mean QED_API_KEY?',
    });
    expect(load).not.toHaveBeenCalled();
  } finally {
    load.mockRestore();
  }
});

it.each([
  ['QED_ARCHIV', 'ignored. Did you mean QED_ARCHIVE?'],
  ['QED_KEY_PASSPRASE', 'ignored. Did you mean QED_KEY_PASSPHRASE?'],
  ['QED_API_KEY_FIEL', 'ignored. Did you mean QED_API_KEYS_FILE?'],
  ['QED_NOTHING_LIKE_IT', 'ignored.'],
])('names the nearest variable, if there is one: %s', (name, end) => {
  expect(describeUnknownVariables({ [name]: 'x' })).toEqual([`${name} is not a setting, and is ${end}`]);
});

it('accepts the variables that Kubernetes sets for a service, but not a port number', () => {
  const address = 'tcp://10.0.0.1:8800';
  const env = {
    QED_SERVICE_HOST: '10.0.0.1',
    QED_SERVICE_PORT_API: '8800',
    QED_PORT: address,
    QED_PORT_8800_TCP: address,
    QED_PORT_8400_UDP_ADDR: '10.0.0.1',
    QED_STORE_SERVICE_PORT: '8888',
    QED_STORE_PORT: address,
  };
  expect(describeUnknownVariables(env)).toEqual([]);
  expect(describeUnknownVariables({ QED_PORT: '8800' })).toHaveLength(1);
});

it('accepts the variables of the deployment files, examples, SDKs and documentation', () => {
  const files = ['deploy', 'examples', 'sdk', 'docs', '.ci'].flatMap((folder) =>
    readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })
      .map((name) => join(ROOT, folder, name))
      .filter((path) => !/node_modules|__pycache__/.test(path) && statSync(path).isFile()),
  );
  // The tests of commands have wrong names on purpose.
  const sources = [...readSources()].filter(([path]) => !/^cmd\/.*test\.ts$/.test(path));
  const texts = [...files.map((path) => readFileSync(path, 'utf8')), ...sources.map(([, text]) => text)];
  // What ends in an underscore is the start of a template.
  const names = texts.flatMap((text) => text.match(/\bQED_[A-Z]\w*\b(?<!_)/g) ?? []);
  expect(names).toContain('QED_SEED');
  expect(describeUnknownVariables(Object.fromEntries(names.map((name) => [name, 'x'])))).toEqual([]);
});
